//! The metadata that a member gossips.

use gossip_member::Stored;

use crate::support::{Alone, settings};

/// Members of 0.1.8 place replicas and maintain seats by these fields.
#[test]
fn the_metadata_has_the_fields_of_the_placement() {
    let mut settings = settings("a", 1, 7);
    settings.first_generation = Some(5);
    settings.host = Some("machine".into());
    settings.version = "1.2.3";
    let alone = Alone::open(settings, Stored::default());

    let node = &alone.member.node;
    let members = node.members();
    let metadata = members.get(node.identity().id).unwrap().metadata;
    let metadata = std::str::from_utf8(metadata).unwrap();
    for field in [r#""d":true"#, r#""f":5"#, r#""h":"machine""#, r#""r":"1.2.3""#] {
        assert!(metadata.contains(field), "{field} is not in {metadata}");
    }
}
