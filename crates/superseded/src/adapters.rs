//! `Handle`, and the paths that the UDP adapters export without copying their documentation.

use gossip_adapter_tokio_udp::core_types::{BroadcastError, MessageId};
use gossip_adapter_tokio_udp::{Attached, Class, Handle, Inbox};
use gossip_core::{Layer, Peer};

fn methods<P: Peer, L: Layer<P> + Send + 'static>(handle: &Handle<P>, layer: L) {
    let _: Option<Inbox> = handle.inbox(5, 16);
    let _: Option<Attached<P, L>> = handle.attach(layer);
    let _: Result<MessageId, BroadcastError> = handle.publish_with(Class::Normal, b"topic", b"payload");
}

/// The async-std adapter is built without its feature `access`, but exports what `gossip-udp` has.
macro_rules! paths {
    ($($module:ident: $($exporter:ident)::+;)*) => {$(
        mod $module {
            use $($exporter)::+ as exporter;

            fn paths(_: exporter::gossip_core::Stats, _: exporter::access::Invite) {}
            fn types(_: exporter::Options, _: exporter::Keyring, _: exporter::KeyPair) {}
        }
    )*};
}

paths! {
    tokio: gossip_adapter_tokio_udp;
    async_std: gossip_adapter_async_std;
    udp: gossip_udp;
    udp_exports: gossip_udp::exports;
}
