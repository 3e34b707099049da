//! Members that are started with a configuration from a file.

use std::net::TcpStream;

use gossip_conformance::unused_addr;
use gossip_mesh::Mesh;

#[tokio::test]
async fn either_the_file_or_the_builder_can_disable_the_stream_lane() {
    let disabled = r#"{ "transport": { "stream": 0 } }"#;
    for (text, is_on, listens) in [("{}", true, true), ("{}", false, false), (disabled, true, false)] {
        let builder = Mesh::builder("a").bind(unused_addr()).config(serde_json::from_str(text).unwrap());
        let mesh = builder.stream_lane(is_on).start().await.unwrap();
        assert_eq!(TcpStream::connect(mesh.local_addr()).is_ok(), listens, "{text} {is_on}");
    }
}
