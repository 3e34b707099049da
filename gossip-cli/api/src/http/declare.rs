//! Macros that declare request and response types, so that all types of one kind follow the same rules.
//!
//! The comment on a request describes its operation: the first paragraph is the summary.

/// Requests without input. A query or a body is ignored.
macro_rules! plain {
    ($($(#[$meta:meta])* pub struct $name:ident;)*) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default)]
        #[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
        pub struct $name;

        impl $crate::http::codec::Input for $name {
            fn read(_: &str, _: &[u8]) -> Result<Self, $crate::Invalid> {
                Ok(Self)
            }
        }
    )*};
}

/// Requests whose fields are the parameters of the query. An unknown parameter is an error.
macro_rules! parameters {
    ($($(#[$meta:meta])* pub struct $name:ident { $($(#[$about:meta])* pub $field:ident: $type:ty,)* })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default)]
        #[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
        pub struct $name {
            $($(#[$about])* pub $field: $type,)*
        }

        impl $crate::http::codec::Input for $name {
            fn read(query: &str, _: &[u8]) -> Result<Self, $crate::Invalid> {
                let query = $crate::http::codec::Pairs::parse(query, &[$(stringify!($field)),*])?;
                Ok(Self { $($field: query.get(stringify!($field))?,)* })
            }

            fn query(&self) -> String {
                let mut query = $crate::http::codec::Pairs::default();
                $(query.add(stringify!($field), &self.$field);)*
                query.encode()
            }
        }
    )*};
}

/// Requests with a JSON body. An unknown field is an error.
macro_rules! bodies {
    ($($(#[$meta:meta])* pub struct $name:ident $fields:tt)*) => {$(
        #[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
        #[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
        #[serde(deny_unknown_fields)]
        $(#[$meta])*
        pub struct $name $fields

        impl $crate::http::codec::Input for $name {
            const HAS_BODY: bool = true;

            fn read(_: &str, body: &[u8]) -> Result<Self, $crate::Invalid> {
                $crate::http::body::read(body)
            }

            fn body(&self) -> Option<String> {
                Some($crate::http::codec::without_nulls(serde_json::to_string(self).unwrap_or_default()))
            }
        }
    )*};
}

/// Answers and their parts. A missing field gets its default.
macro_rules! answers {
    ($($(#[$meta:meta])* pub struct $name:ident $fields:tt)*) => {$(
        #[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
        #[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
        #[serde(default)]
        #[cfg_attr(feature = "routes", schemars(!default))]
        $(#[$meta])*
        pub struct $name $fields

        json_for!($name);
    )*};
}

/// Answers with several forms.
macro_rules! variants {
    ($($(#[$meta:meta])* pub enum $name:ident $variants:tt)*) => {$(
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        #[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
        $(#[$meta])*
        pub enum $name $variants

        json_for!($name);
    )*};
}

/// Implements [`Json`](crate::Json). Its functions are not generic, so serde's code is compiled here and only once.
macro_rules! json_for {
    ($name:ty) => {
        impl $crate::Json for $name {
            fn to_json(&self) -> serde_json::Value {
                // This cannot fail: the keys of all maps are strings.
                serde_json::to_value(self).unwrap_or_default()
            }

            fn from_json(json: &serde_json::Value) -> Result<Self, serde_json::Error> {
                serde::Deserialize::deserialize(json)
            }
        }
    };
}

/// Enums that are one word in JSON.
macro_rules! words {
    ($(
        #[doc = $about:literal]
        pub enum $name:ident { $($(#[doc = $doc:literal])* $variant:ident = $word:literal,)* }
    )*) => {$(
        #[doc = $about]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name {
            $($(#[doc = $doc])* $variant,)*
            /// A word of a newer version.
            #[default]
            Unknown,
        }

        impl $name {
            /// All variants but `Unknown`.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the word.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)*
                    Self::Unknown => "unknown",
                }
            }

            /// Returns the description, which may be empty.
            pub const fn about(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),*).trim_ascii(),)*
                    Self::Unknown => "",
                }
            }

            /// Returns the variant with this word.
            pub fn named(word: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|known| known.name() == word)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.name())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.name())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let word: String = serde::Deserialize::deserialize(deserializer)?;
                Ok(Self::named(&word).unwrap_or_default())
            }
        }

        #[cfg(feature = "routes")]
        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({ "type": "string", "description": $about.trim(), "enum": [$($word),*] })
            }
        }
    )*};
}
