//! The authentication token of the full-access HTTP port.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::header::{AUTHORIZATION, HeaderMap};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use crate::exit::Failure;
use crate::mesh_error::failure;

const CREATE: &str = "`(umask 077; head -c 24 /dev/urandom | base64 > FILE)` creates a token";

const BEARER: &str = "Bearer realm=\"gossip\"";
/// This challenge makes a browser ask for the token.
const BASIC: &str = "Basic realm=\"gossip\"";
/// Minimum length of a token. Clients may guess as often as they like.
const SHORTEST: usize = 16;

/// Returns the challenges for a request whose token is rejected.
///
/// A browser keeps a response with the `Basic` challenge from a script until the user has signed in. So scripts do not
/// get that challenge, and the status page can report the cause. This includes requests without a token, because a
/// browser forgets its token after the first rejection.
pub(super) fn challenges(request: &HeaderMap) -> &'static [&'static str] {
    if request.contains_key("x-requested-with") { &[BEARER] } else { &[BEARER, BASIC] }
}

/// A secret that clients must send with each request.
#[derive(Clone)]
pub(in crate::agent) struct Token {
    secret: Arc<Zeroizing<String>>,
    /// The absolute path of the token, if the agent has generated it.
    generated_file: Option<PathBuf>,
}

impl Token {
    /// Reads a file with one token. White space around it is ignored.
    pub(in crate::agent) fn read(path: &Path) -> Result<Self, Failure> {
        if !path.exists() {
            // The name may be the token itself, so it is not shown.
            return Err(Failure::input(
                "the file specified by --http-token-file or agent.http_token_file does not exist or is not accessible",
            )
            .hint(format!("specify the name of a file, not the token; {CREATE}")));
        }
        let text = gossip_mesh::internal::read_secret(path, "token", CREATE).map_err(failure)?;
        let token = text.trim();
        if token.len() < SHORTEST || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            let must = format!("must be one word of at least {SHORTEST} ASCII characters");
            return Err(Failure::input(format!("the token in {} {must}", path.display())).hint(CREATE));
        }
        Ok(Self { secret: Arc::new(Zeroizing::new(token.to_owned())), generated_file: None })
    }

    pub(in crate::agent) fn read_generated(path: PathBuf) -> Result<Self, Failure> {
        let token = Self::read(&path)?;
        Ok(Self { generated_file: Some(path), ..token })
    }

    pub(crate) fn generated_file(&self) -> Option<&Path> {
        self.generated_file.as_deref()
    }

    /// Whether the request has this token, as a bearer token or as the password of any user. The time of the comparison
    /// depends only on the lengths.
    pub(crate) fn is_in(&self, headers: &HeaderMap) -> bool {
        offered(headers).is_some_and(|offered| offered.as_slice().ct_eq(self.secret.as_bytes()).into())
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.secret.as_bytes().ct_eq(other.secret.as_bytes()).into()
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token")
    }
}

fn offered(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("basic") {
        let mut pair = BASE64_STANDARD.decode(value.trim()).ok()?;
        let colon = pair.iter().position(|byte| *byte == b':')?;
        return Some(pair.split_off(colon + 1));
    }
    scheme.eq_ignore_ascii_case("bearer").then(|| value.trim().into())
}
