# In the repository's root: docker build -f gossip-cli/packaging/Dockerfile -t gossip .
FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release -p gossip-cli

# Handlers of events and queries need a shell.
FROM debian:bookworm-slim
COPY --from=build /source/target/release/gossip /usr/bin/gossip
RUN install -d -o 10001 -g 10001 -m 770 /var/lib/gossip /run/gossip
USER 10001:10001
ENV GOSSIP_SOCKET=/run/gossip/gossip.sock
EXPOSE 7946/udp 7946/tcp
ENTRYPOINT ["/usr/bin/gossip"]
# Pass the invite in GOSSIP_INVITE. On an autoscaled machine, replace --data-dir with --in-memory.
CMD ["agent", "--sealed-only", "--data-dir=/var/lib/gossip"]
