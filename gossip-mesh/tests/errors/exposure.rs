//! A member without a key stays on loopback. These members have no contacts, so they send nothing.

use gossip_mesh::access::Admin;
use gossip_mesh::secrets::{KeyPair, Keyring};
use gossip_mesh::{BoxError, Builder, ErrorKind, Mesh};

fn exposed() -> Builder {
    Mesh::builder("a").bind("127.0.0.1:0").advertise("192.0.2.1")
}

#[tokio::test]
async fn network_address_without_a_key_is_refused_with_both_remedies() {
    let on_all_addresses = Mesh::builder("a").bind("0.0.0.0:0").advertise("127.0.0.1");
    for builder in [exposed(), exposed().own_thread(), on_all_addresses] {
        let error = builder.start().await.unwrap_err();
        let text = error.to_string();
        assert!(
            error.kind == ErrorKind::Invalid && text.contains(".keyring(") && text.contains(".insecure()"),
            "{text}"
        );
    }
    assert!(exposed().keyring(Keyring::default()).start().await.unwrap_err().message.contains("empty"));
}

#[tokio::test]
async fn key_or_opt_out_permits_a_network_address() -> Result<(), BoxError> {
    let keyring = Keyring::from_keys([Some(&[7; 32])])?;
    let invite = Admin::new(KeyPair::new(&[1; 32]), "").found(&[2; 32], &[3; 32], 0);
    for (builder, has_keyring) in [
        (exposed().insecure(), false),
        (exposed().keyring(keyring.clone()), true),
        (exposed().insecure().keyring(keyring), true),
        (exposed().invite(invite.into()), true),
    ] {
        let member = builder.start().await?;
        assert_eq!(member.handle().inspect(|node, _| node.keyring().is_some()), has_keyring);
    }
    Ok(())
}
