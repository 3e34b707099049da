//! A node without a key stays on loopback. These nodes have no contacts, so they send nothing.

use std::net::{SocketAddr, UdpSocket};

use gossip_adapter_tokio_udp::{BindError, Options, bind, from_sockets};

use super::support::{any_port, options};

fn addr(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

fn advertising(advertise: &str) -> Options {
    let mut options = options("a", 1);
    options.advertise = Some(addr(advertise));
    options
}

#[tokio::test]
async fn network_address_without_a_key_is_refused_with_both_remedies() {
    for (bound, advertised, named) in [
        ("192.0.2.1:7946", "192.0.2.1:7946", "192.0.2.1:7946"),
        ("0.0.0.0:0", "127.0.0.1:0", "0.0.0.0:0"),
        ("[::]:0", "[::1]:0", "[::]:0"),
        ("127.0.0.1:0", "192.0.2.1:7946", "192.0.2.1:7946"),
    ] {
        let error = bind(addr(bound), advertising(advertised)).await.unwrap_err();
        assert!(matches!(error, BindError::KeyNeeded { addr: exposed } if exposed == addr(named)), "{error}");

        let printed_by_main = format!("{error:?}");
        assert!(printed_by_main.contains("options.keyring = ") && printed_by_main.contains(".insecure()"), "{error}");
    }
}

#[tokio::test]
async fn applications_own_socket_needs_a_key_too() {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    assert!(matches!(from_sockets(socket, None, advertising("127.0.0.1:0")), Err(BindError::KeyNeeded { .. })));
}

#[tokio::test]
async fn loopback_and_insecure_nodes_need_no_key() {
    bind(addr("[::ffff:127.0.0.1]:0"), options("a", 1)).await.unwrap();
    bind(any_port(), advertising("192.0.2.1:7946").insecure()).await.unwrap();
}

#[cfg(feature = "sealed")]
#[tokio::test]
async fn key_permits_a_network_address_and_applies_even_if_insecure() {
    use gossip_adapter_tokio_udp::Keyring;

    for mut options in [advertising("192.0.2.1:7946"), advertising("192.0.2.1:7946").insecure()] {
        options.keyring = Some(Keyring::from_keys([Some(&[7; 32])]).unwrap());
        let node = bind(any_port(), options).await.unwrap();
        assert!(node.handle().inspect(|node, _| node.keyring().is_some()));
    }

    let mut empty = advertising("192.0.2.1:7946");
    empty.keyring = Some(Keyring::default());
    assert!(matches!(bind(any_port(), empty).await, Err(BindError::KeyNeeded { .. })));
}

#[cfg(feature = "access")]
#[tokio::test]
async fn admins_invite_permits_a_network_address() {
    use gossip_adapter_tokio_udp::KeyPair;
    use gossip_adapter_tokio_udp::access::Admin;

    let mut options = advertising("192.0.2.1:7946");
    options.set_invite(Admin::new(KeyPair::new(&[1; 32]), "").found(&[2; 32], &[3; 32], 0));
    bind(any_port(), options).await.unwrap();
}
