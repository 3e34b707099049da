FROM gcr.io/oss-fuzz-base/base-builder-rust
COPY . $SRC/gossip
WORKDIR $SRC/gossip
COPY .clusterfuzzlite/build.sh $SRC/
