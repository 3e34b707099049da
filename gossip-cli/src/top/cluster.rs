//! The agent's view of the cluster, which `gossip top` fetches on every refresh.

use std::collections::HashMap;

use gossip_api::current::{Distance, GetInfo, GetRtt, GetStatus, Health, Info, ListMembers, Member, Problem, Status};

use super::work::Work;
use crate::client::{Client, Reply, route};
use crate::exit::Failure;
use crate::output::printable;

/// A member. Its texts are not escaped yet.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) status: Status,
    pub(super) addr: String,
    /// How it is reached, unless that is directly at its address.
    pub(super) route: Option<String>,
    pub(super) zone: String,
    pub(super) rtt_ms: Option<f64>,
    /// Number of writes that the member lacks, and for how many seconds.
    pub(super) lacks: Option<(u64, f64)>,
}

/// The last look at the cluster.
#[derive(Clone, Default)]
pub(super) struct Cluster {
    /// The answers of `/v1/info` and `/v1/status`.
    pub(super) info: Info,
    pub(super) status: Reply<Health>,
    /// All members, those with problems first.
    pub(super) rows: Vec<Row>,
    pub(super) work: Work,
}

impl Row {
    /// Names of the columns.
    pub(super) const HEADER: [&str; 6] = ["NAME", "STATUS", "RTT", "LACKS", "ZONE", "ADDRESS"];

    pub(super) fn new(member: Member, rtt_ms: Option<f64>, lacks: Option<(u64, f64)>) -> Self {
        let Member { id, name, status, addr, zone, mut tags, .. } = member;
        let zone = if zone.is_empty() { tags.remove("zone").unwrap_or_default() } else { zone };
        Self { id, name, status, addr, route: None, zone, rtt_ms, lacks }
    }

    /// Texts of the columns.
    pub(super) fn cells(&self) -> [String; 6] {
        let rtt = self.rtt_ms.map_or_else(|| "-".into(), |ms| format!("{ms:.2} ms"));
        let lacks = self.lacks.map_or_else(|| "-".into(), |(writes, seconds)| format!("{writes}, for {seconds:.0} s"));
        let Self { name, status, zone, addr, route, .. } = self.clone();
        let addr = route.map_or_else(|| addr.clone(), |route| format!("{route}, {addr}"));
        [name, status.to_string(), rtt, lacks, zone, addr]
    }

    /// Members with problems come first.
    fn rank(&self) -> u8 {
        match self.status {
            Status::Down => 0,
            Status::Suspect => 1,
            Status::Alive if self.lacks.is_some() => 2,
            Status::Alive => 3,
            _ => 4,
        }
    }
}

impl Cluster {
    pub(super) async fn look(client: &Client) -> Result<Self, Failure> {
        let info = client.call(&GetInfo).await?.typed;
        let status = client.call(&GetStatus).await?;
        // A warning would corrupt the screen, which shows the agent's problems anyway.
        let request = ListMembers { all: true, ..ListMembers::default() };
        let members = client.call(&request).await?.typed.members;
        let cluster = Self::new(info, status, &members, &client.call(&GetRtt::default()).await?.members);
        // The members are still worth showing if tasks or the committee cannot be listed.
        Ok(Self { work: Work::look(client).await.unwrap_or_default(), ..cluster })
    }

    fn new(info: Info, status: Reply<Health>, members: &[Member], times: &[Distance]) -> Self {
        let times: HashMap<&String, f64> = times.iter().filter_map(|it| Some((&it.id, it.rtt_ms?))).collect();
        let row = |member: &Member| {
            let lag = status.convergence.lagging.iter().find(|lag| lag.name == member.name);
            let rtt_ms = times.get(&member.id).copied();
            let route = member.route.is_some().then(|| route(member, members));
            Row { route, ..Row::new(member.clone(), rtt_ms, lag.map(|lag| (lag.writes, lag.lag_ms as f64 / 1e3))) }
        };
        let mut rows: Vec<Row> = members.iter().map(row).collect();
        rows.sort_by(|a, b| (a.rank(), &a.name, &a.id).cmp(&(b.rank(), &b.name, &b.id)));
        Self { info, status, rows, work: Work::default() }
    }

    /// Describes the state in one line.
    pub(super) fn verdict(&self) -> String {
        let alive = self.rows.iter().filter(|row| row.status == Status::Alive).count();
        let all = self.rows.iter().filter(|row| row.status != Status::Left).count();
        let (holding, known) = (self.status.convergence.holding, self.status.convergence.known);
        let held = crate::client::writes_held(&self.status);
        format!("{alive} of {all} members alive, {holding} of {known} have {held}, {} keys", self.status.keys)
    }

    /// Describes each problem with the next step.
    pub(super) fn problems(&self) -> Vec<String> {
        let line = |Problem { problem, next, .. }: &Problem| printable(&format!("{problem}: {next}"));
        self.status.problems.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn members_with_problems_come_first() {
        let member = |name: &str, status: &str| {
            Member::from_json(&json!({ "id": name, "name": name, "status": status })).unwrap()
        };
        let mut members = [member("a", "alive"), member("b", "left"), member("c", "alive"), member("d", "down")];
        members[2].route = Some(gossip_api::current::MemberRoute { via: Some("a".into()), ..Default::default() });
        let lagging = json!([{ "name": "c", "writes": 5, "lag_ms": 3200 }]);
        let convergence = json!({ "holding": 2, "known": 3, "lagging": lagging });
        let problems = json!([{ "problem": "1 member is down: d", "next": "look" }]);
        let status = json!({ "convergence": convergence, "keys": 7, "problems": problems });
        let times = [Distance { name: "a".into(), id: "a".into(), rtt_ms: Some(1.5) }];
        let cluster = Cluster::new(Info::default(), Reply::read(status).unwrap(), &members, &times);
        let cells: Vec<[String; 6]> = cluster.rows.iter().map(Row::cells).collect();
        assert_eq!(cells.iter().map(|cells| cells[0].as_str()).collect::<Vec<_>>(), ["d", "c", "a", "b"]);
        assert_eq!((cells[1][3].as_str(), cells[2][2].as_str()), ("5, for 3 s", "1.50 ms"));
        assert!(cells[1][5].starts_with("via a, "));
        assert_eq!(cluster.verdict(), "2 of 3 members alive, 2 of 3 have all writes, 7 keys");
        assert_eq!(cluster.problems(), ["1 member is down: d: look"]);
    }
}
