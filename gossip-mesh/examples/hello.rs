//! Two members share a key.

use gossip_mesh::{BoxError, Bytes, Mesh};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let a = Mesh::builder("a").bind("127.0.0.1:0").start().await?;
    let b = Mesh::builder("b").bind("127.0.0.1:0").join([a.local_addr()]).start().await?;

    let mut changes = b.keys("config/").watch();
    a.keys("config/").set("colour", Bytes::from("blue")).await?;
    if let Some(change) = changes.next().await {
        println!("b sees {:?}", change?); // b sees Set("colour", b"blue")
    }
    Ok(())
}
