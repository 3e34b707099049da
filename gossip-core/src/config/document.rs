//! The serialised form of a [`Config`]: the name of a preset, and settings that override it.
//!
//! The preset may come last in a document, so each table is first read into a struct that records which settings were
//! given. Nothing is buffered, so errors keep the position that the format reports.

use alloc::string::String;
use alloc::vec::Vec;

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::setting::{Apply, Preset, Rate, Setting, Size, Time};
use super::{
    BroadcastConfig, BroadcastMode, Config, DirectConfig, KvConfig, MembershipConfig, SuspicionConfig, TransportConfig,
};

/// Formats without field names, such as postcard, need the fields of each table in the order of serialisation.
#[derive(Default, Deserialize)]
#[serde(rename = "Config", default, deny_unknown_fields, expecting = "a table of settings")]
struct Document {
    cluster: Setting<String>,
    max_bytes_per_second: Setting<Rate>,
    max_events: Setting<usize>,
    transport: Setting<Transport>,
    membership: Setting<Membership>,
    broadcast: Setting<Broadcast>,
    direct: Setting<Direct>,
    kv: Setting<Kv>,
    extra: Extra,
    preset: Option<Preset>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table of settings")]
struct Extra {
    /// 0 means no budget, which is also the value of every preset.
    memory: Size,
}

impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let document = Document::deserialize(deserializer)?;
        let mut config = document.preset.map_or_else(Self::default, |preset| preset.0);

        document.cluster.apply_to(&mut config.cluster);
        document.max_bytes_per_second.apply_to(&mut config.max_bytes_per_second);
        document.max_events.apply_to(&mut config.max_events);
        document.transport.apply_to(&mut config.transport);
        document.membership.apply_to(&mut config.membership);
        document.broadcast.apply_to(&mut config.broadcast);
        document.direct.apply_to(&mut config.direct);
        document.kv.apply_to(&mut config.kv);
        config.memory = Some(document.extra.memory.0).filter(|bytes| *bytes > 0);
        Ok(config)
    }
}

impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The pattern names every field, so that a new one cannot be forgotten.
        let Self {
            cluster,
            max_bytes_per_second,
            max_events,
            memory,
            transport,
            membership,
            broadcast,
            direct,
            kv,
            #[cfg(feature = "ablation")]
                without: _,
        } = self;
        // All settings are written, so no preset is needed. However, a binary format may be unable to omit a field.
        let writes_preset = !serializer.is_human_readable();

        let mut document = serializer.serialize_struct("Config", 9 + usize::from(writes_preset))?;
        document.serialize_field("cluster", cluster)?;
        document.serialize_field("max_bytes_per_second", max_bytes_per_second)?;
        document.serialize_field("max_events", max_events)?;
        document.serialize_field("transport", transport)?;
        document.serialize_field("membership", membership)?;
        document.serialize_field("broadcast", broadcast)?;
        document.serialize_field("direct", direct)?;
        document.serialize_field("kv", kv)?;
        document.serialize_field("extra", &Extra { memory: Size(memory.unwrap_or(0)) })?;
        if writes_preset {
            document.serialize_field("preset", &None::<&str>)?;
        }
        document.end()
    }
}

/// Declares a table whose settings override the fields of `$config`. It does not compile unless it lists every field.
macro_rules! table {
    ($table:ident overrides $config:ident { $($field:ident: $value:ty,)* }) => {
        #[derive(Default, Deserialize)]
        #[serde(default, deny_unknown_fields, expecting = "a table of settings")]
        struct $table {
            $($field: Setting<$value>,)*
        }

        impl Apply<$config> for $table {
            fn apply(self, target: &mut $config) {
                let $config { $($field),* } = target;
                $(self.$field.apply_to($field);)*
            }
        }
    };
}

table!(Transport overrides TransportConfig {
    datagram_mtu: Size,
    stream: Option<Size>,
});

table!(Membership overrides MembershipConfig {
    probe_interval: Time,
    probe_timeout: Time,
    indirect_probes: usize,
    suspicion: Suspicion,
    gossip_interval: Time,
    fanout: usize,
    sync_interval: Time,
    reconnect_interval: Time,
    join_retry: Time,
    join_timeout: Time,
    leave_timeout: Time,
    forget_after: Time,
    max_members: usize,
    max_metadata: Size,
    zone: String,
});

table!(Suspicion overrides SuspicionConfig {
    patience: Time,
    observers: usize,
    confirmations: usize,
});

table!(Broadcast overrides BroadcastConfig {
    enabled: bool,
    mode: BroadcastMode,
    fanout: usize,
    gossip_interval: Time,
    transmits: u16,
    rumour_counter: u8,
    repair: bool,
    near_neighbours: usize,
    random_neighbours: usize,
    max_neighbours: usize,
    candidates: usize,
    announce_after: Time,
    history: Time,
    history_bytes: Size,
    catch_up_bytes_per_second: Rate,
    bulk_bytes: Size,
    max_unsent_bytes: Size,
    ordered_wait: Time,
    ordered_bytes: Size,
    max_origins: usize,
    max_topics: usize,
    topics: Vec<String>,
});

table!(Direct overrides DirectConfig {
    enabled: bool,
    timeout: Time,
    max_pending: usize,
    max_pending_per_peer: usize,
    max_payload: Size,
    max_senders: usize,
});

table!(Kv overrides KvConfig {
    enabled: bool,
    fanout: usize,
    push_interval: Time,
    sync_interval: Time,
    max_clock_drift: Time,
    tombstone_ttl: Time,
    max_value: Size,
    priority: Vec<String>,
    max_entries: usize,
    max_writers: usize,
    max_awaited: usize,
    exact_aggregates: usize,
});
