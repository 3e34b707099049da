//! Lets a start wait for what a cancelled one has left behind.
//!
//! Dropping the future of a start interrupts neither the thread that opens the data directory nor a member's own
//! thread. Until they notice, they hold the directory and the port.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;

use crate::builder::Wishes;
use crate::lock;
use crate::transport::Runtime;

/// Time after which a start goes ahead anyway, and reports whatever is still in use.
const TIMEOUT: Duration = Duration::from_secs(10);

static CANCELLED: Mutex<Vec<Resources>> = Mutex::new(Vec::new());

/// Held by the background work of a start until it has released the directory and the port.
pub(crate) type Token = watch::Receiver<()>;

/// What a start acquires on other threads.
struct Resources {
    data_dir: Option<PathBuf>,
    /// The bind address, if the member has its own thread.
    bind: Option<String>,
    /// Has a receiver for each [`Token`].
    tokens: watch::Sender<()>,
}

/// A start in progress. Unless it ends with [`Attempt::finish`], later starts wait for its tokens.
pub(crate) struct Attempt(Option<Resources>);

impl Attempt {
    /// Waits until cancelled starts have released the resources that this one needs.
    pub(crate) async fn begin(wishes: &Wishes, runtime: &(dyn Runtime + 'static)) -> (Self, Token) {
        let (tokens, token) = watch::channel(());
        let bind = wishes.has_own_thread.then(|| wishes.plan.bind.clone());
        let resources = Resources { data_dir: wishes.absolute_data_dir(), bind, tokens };

        let earlier: Vec<_> = {
            let mut cancelled = lock(&CANCELLED);
            cancelled.retain(|other| !other.tokens.is_closed());
            cancelled.iter().filter(|other| other.overlap(&resources)).map(|other| other.tokens.clone()).collect()
        };
        let released = async {
            for tokens in earlier {
                tokens.closed().await;
            }
        };
        runtime.timeout(TIMEOUT, released).await;
        (Self(Some(resources)), token)
    }

    pub(crate) fn finish(mut self) {
        self.0 = None;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        lock(&CANCELLED).extend(self.0.take());
    }
}

impl Resources {
    fn overlap(&self, other: &Self) -> bool {
        self.data_dir.is_some() && self.data_dir == other.data_dir || self.bind.is_some() && self.bind == other.bind
    }
}
