use clap::Args;

const EXAMPLES: &str = "\
Examples:
  gossip invite --new host-a.example.net > mesh.invite   for a new cluster, whose first member runs on that host
  gossip agent --invite-file mesh.invite                 on each machine, the first too
  gossip invite                                          for the cluster of the running agent
  gossip invite 203.0.113.7                              the same, with the address that newcomers can reach

An invite has contacts, the label of the cluster and its key. It works until the key changes. Everybody who has it can read and change everything in the cluster, so pass it on like a password. An agent takes it from --invite-file or from the variable GOSSIP_INVITE. If the output is a file, only its owner may read it afterwards. docs/security.md says what to do if an invite has leaked.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InviteArgs {
    /// Create the invite of a new cluster, with a new key. This needs no agent
    #[arg(long, requires = "contacts")]
    pub(crate) new: bool,
    /// Put a new key above those of the agent, to begin a key change
    #[arg(long, conflicts_with = "new")]
    pub(crate) add_key: bool,
    /// Keep only the agent's first key, to end a key change
    #[arg(long, conflicts_with_all = ["new", "add_key"])]
    pub(crate) first_key: bool,
    /// Member to join through, HOST or HOST:PORT. Default: the host names among the agent's contacts, the agent and two
    /// other members. A key change keeps the agent's contacts
    #[arg(value_name = "CONTACT", value_delimiter = ',')]
    pub(crate) contacts: Vec<String>,
}
