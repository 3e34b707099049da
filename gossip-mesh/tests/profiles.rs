//! A member's name, tags and application metadata share one field, and each update keeps the other parts.

use std::collections::BTreeMap;

use gossip_mesh::internal::MeshExt as _;
use gossip_mesh::node::CommandError;
use gossip_mesh::testing::Network;
use gossip_mesh::{ErrorKind, Mesh};

fn role(role: &str) -> BTreeMap<String, String> {
    [("role".into(), role.into())].into()
}

/// Returns the complete metadata that `reader` has of `member`, and the application's part of it.
fn metadata(reader: &Mesh, member: &Mesh) -> (String, Vec<u8>) {
    reader.handle().inspect(|node, _| {
        let member = node.members().get(member.id()).unwrap();
        (String::from_utf8_lossy(member.metadata).into_owned(), member.application_metadata().to_vec())
    })
}

/// Sets the longest metadata that fits, and returns it.
fn fill_metadata(mesh: &Mesh) -> Vec<u8> {
    let Err(CommandError::TooLarge { max }) = mesh.handle().set_metadata(&[b'm'; 512]) else { panic!("no limit") };
    let longest = vec![b'm'; max];
    mesh.handle().set_metadata(&longest).unwrap();
    longest
}

#[test]
fn name_tags_and_metadata_are_set_independently() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        a.handle().set_metadata(b"port 80").unwrap();
        a.set_tags(role("web"))?;
        assert_eq!(metadata(&a, &a).1, b"port 80");

        a.handle().set_metadata(b"port 8080").unwrap();
        a.handle().with(|node, now| node.set_name(now, "renamed")).unwrap();
        net.until(|| b.members().get("renamed").is_some_and(|member| member.tags == role("web"))).await;
        assert_eq!(metadata(&b, &a).1, b"port 8080");
        Ok(())
    });
}

#[test]
fn tags_that_do_not_fit_with_the_metadata_change_nothing() {
    Network::run(2, async |net| {
        let [a] = net.start(["a"]).await?;
        fill_metadata(&a);
        let before = metadata(&a, &a);

        let error = a.set_tags(role(&"x".repeat(200))).unwrap_err();
        assert!(error.kind == ErrorKind::Invalid && error.to_string().contains("less metadata"), "{error}");
        assert_eq!(metadata(&a, &a), before);
        Ok(())
    });
}

#[test]
fn a_draining_member_keeps_its_metadata_even_at_the_limit() {
    Network::run(3, async |net| {
        let [a] = net.start(["a"]).await?;
        let longest = fill_metadata(&a);

        a.with(|services, node, now| services.leave_for_good(node, now));
        let (complete, application) = metadata(&a, &a);
        assert!(complete.contains(r#""x":true"#), "{complete}");
        assert_eq!(application, longest);
        Ok(())
    });
}
