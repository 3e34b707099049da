//! Emulates a board on the host. Its network device translates between IP packets and datagrams on an OS socket, so the
//! sensor can reach real agents without root privileges.

extern crate std;

use alloc::collections::VecDeque;
use alloc::string::ToString as _;
use alloc::vec;
use alloc::vec::Vec;
use core::net::{SocketAddr, SocketAddrV4};
use core::time::Duration;
use std::net::UdpSocket;
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_core::{Instant, Keyring};
use smoltcp::iface::{Config, Interface};
use smoltcp::phy::{ChecksumCapabilities, Device, DeviceCapabilities, Medium, RxToken, TxToken};
use smoltcp::wire::{HardwareAddress, IpCidr, IpProtocol, Ipv4Packet, Ipv4Repr, UdpPacket, UdpRepr};

use crate::{Result, Sensor, Settings};

/// Maximum interval between calls to `goes_on`.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// Runs a sensor until `goes_on` returns false.
///
/// # Errors
/// If the socket cannot be opened, or the node refuses the settings.
pub fn run(
    name: &str,
    bind: SocketAddrV4,
    keyring: Keyring,
    contact: SocketAddrV4,
    goes_on: impl Fn() -> bool,
) -> Result<()> {
    let socket = UdpSocket::bind(bind)?;
    let addr = SocketAddrV4::new(*bind.ip(), socket.local_addr()?.port());
    let mut wire = Wire { socket, addr, received: VecDeque::new() };
    let mut interface = Interface::new(Config::new(HardwareAddress::Ip), &mut wire, smoltcp::time::Instant::ZERO);
    interface.update_ip_addrs(|addrs| _ = addrs.push(IpCidr::new((*addr.ip()).into(), 0)));

    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
    let generation = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64;
    let mut sensor = Sensor::new(Settings { name, addr, contact, keyring, generation, seed }, Instant::ZERO)?;

    let started = std::time::Instant::now();
    while goes_on() {
        let pause = sensor.poll(Instant::ZERO + started.elapsed(), &mut interface, &mut wire)?;
        wire.wait(pause.clamp(Duration::from_micros(1), MAX_WAIT))?;
    }
    Ok(())
}

struct Wire {
    socket: UdpSocket,
    addr: SocketAddrV4,
    /// IP packets for the interface.
    received: VecDeque<Vec<u8>>,
}

impl Wire {
    /// Waits for a datagram, and wraps it in the headers of IP and UDP.
    fn wait(&mut self, time: Duration) -> Result<()> {
        let mut payload = [0; 1500];
        self.socket.set_read_timeout(Some(time))?;
        let Ok((len, SocketAddr::V4(from))) = self.socket.recv_from(&mut payload) else { return Ok(()) };

        let udp = UdpRepr { src_port: from.port(), dst_port: self.addr.port() };
        let ip = Ipv4Repr {
            src_addr: *from.ip(),
            dst_addr: *self.addr.ip(),
            next_header: IpProtocol::Udp,
            payload_len: udp.header_len() + len,
            hop_limit: 64,
        };
        let checksums = ChecksumCapabilities::default();
        let mut packet = Ipv4Packet::new_unchecked(vec![0; ip.buffer_len() + ip.payload_len]);
        ip.emit(&mut packet, &checksums);
        let mut datagram = UdpPacket::new_unchecked(packet.payload_mut());
        let fill = |room: &mut [u8]| room.copy_from_slice(&payload[..len]);
        udp.emit(&mut datagram, &ip.src_addr.into(), &ip.dst_addr.into(), len, fill, &checksums);
        self.received.push_back(packet.into_inner());
        Ok(())
    }
}

struct Incoming(Vec<u8>);

struct Outgoing<'a>(&'a UdpSocket);

impl Device for Wire {
    type RxToken<'a> = Incoming;
    type TxToken<'a> = Outgoing<'a>;

    fn receive(&mut self, _: smoltcp::time::Instant) -> Option<(Incoming, Outgoing<'_>)> {
        Some((Incoming(self.received.pop_front()?), Outgoing(&self.socket)))
    }

    fn transmit(&mut self, _: smoltcp::time::Instant) -> Option<Outgoing<'_>> {
        Some(Outgoing(&self.socket))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ip;
        capabilities.max_transmission_unit = 1500;
        capabilities
    }
}

impl RxToken for Incoming {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(&self.0)
    }
}

impl TxToken for Outgoing<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, len: usize, write: F) -> R {
        let mut bytes = vec![0; len];
        let result = write(&mut bytes);
        let packet = Ipv4Packet::new_unchecked(&bytes);
        if packet.next_header() == IpProtocol::Udp {
            let datagram = UdpPacket::new_unchecked(packet.payload());
            // Ignore errors, because a real link also drops packets silently.
            _ = self.0.send_to(datagram.payload(), (packet.dst_addr(), datagram.dst_port()));
        }
        result
    }
}
