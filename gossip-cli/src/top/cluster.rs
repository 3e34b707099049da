//! The cluster as the agent sees it, read anew for each look.

use std::collections::HashMap;

use serde_json::Value;

use crate::client::{Client, Query};
use crate::exit::Failure;
use crate::output::printable;

/// A member. Its texts are not escaped yet.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) status: String,
    pub(super) addr: String,
    pub(super) zone: String,
    pub(super) rtt_ms: Option<f64>,
    /// Number of writes that the member lacks, and for how many seconds.
    pub(super) lacks: Option<(u64, f64)>,
}

/// The last look at the cluster.
#[derive(Clone, Default)]
pub(super) struct Cluster {
    /// The answers of `/v1/info` and `/v1/status`.
    pub(super) info: Value,
    pub(super) status: Value,
    /// All members, those with problems first.
    pub(super) rows: Vec<Row>,
}

impl Row {
    /// Names of the columns.
    pub(super) const HEADER: [&str; 6] = ["NAME", "STATUS", "RTT", "LACKS", "ZONE", "ADDRESS"];

    pub(super) fn new(member: &Value, rtt_ms: Option<f64>, lacks: Option<(u64, f64)>) -> Self {
        let text = |name: &str| member[name].as_str().unwrap_or_default().to_owned();
        let tag = || member["tags"]["zone"].as_str().unwrap_or_default().to_owned();
        let zone = Some(text("zone")).filter(|zone| !zone.is_empty()).unwrap_or_else(tag);
        Self { id: text("id"), name: text("name"), status: text("status"), addr: text("addr"), zone, rtt_ms, lacks }
    }

    /// Texts of the columns.
    pub(super) fn cells(&self) -> [String; 6] {
        let rtt = self.rtt_ms.map_or_else(|| "-".into(), |ms| format!("{ms:.2} ms"));
        let lacks = self.lacks.map_or_else(|| "-".into(), |(writes, seconds)| format!("{writes}, for {seconds:.0} s"));
        let Self { name, status, zone, addr, .. } = self.clone();
        [name, status, rtt, lacks, zone, addr]
    }

    /// Members with problems come first.
    fn rank(&self) -> u8 {
        match self.status.as_str() {
            "down" => 0,
            "suspect" => 1,
            "alive" if self.lacks.is_some() => 2,
            "alive" => 3,
            _ => 4,
        }
    }
}

impl Cluster {
    pub(super) async fn look(client: &Client) -> Result<Self, Failure> {
        let info = client.get("/v1/info", Query::new()).await?;
        let status = client.get("/v1/status", Query::new()).await?;
        let members = client.get("/v1/members", Query::new().flag("all", true)).await?;
        let times = client.get("/v1/rtt", Query::new()).await?;
        Ok(Self::new(info, status, list(&members["members"]), list(&times["members"])))
    }

    fn new(info: Value, status: Value, members: &[Value], times: &[Value]) -> Self {
        let time = |row: &Value| Some((row["id"].as_str()?.to_string(), row["rtt_ms"].as_f64()?));
        let times: HashMap<String, f64> = times.iter().filter_map(time).collect();
        let lag = |row: &Value| {
            let lag = (row["writes"].as_u64()?, row["lag_ms"].as_f64()? / 1e3);
            Some((row["name"].as_str()?.to_string(), lag))
        };
        let lags: HashMap<String, (u64, f64)> =
            list(&status["convergence"]["lagging"]).iter().filter_map(lag).collect();
        let row = |member: &Value| {
            let text = |name: &str| member[name].as_str().unwrap_or_default();
            Row::new(member, times.get(text("id")).copied(), lags.get(text("name")).copied())
        };
        let mut rows: Vec<Row> = members.iter().map(row).collect();
        rows.sort_by(|a, b| (a.rank(), &a.name, &a.id).cmp(&(b.rank(), &b.name, &b.id)));
        Self { info, status, rows }
    }

    /// Describes the state in one line.
    pub(super) fn verdict(&self) -> String {
        let alive = self.rows.iter().filter(|row| row.status == "alive").count();
        let all = self.rows.iter().filter(|row| row.status != "left").count();
        let (holding, known) = (&self.status["convergence"]["holding"], &self.status["convergence"]["known"]);
        format!("{alive} of {all} members alive, {holding} of {known} have all writes, {} keys", self.status["keys"])
    }

    /// Describes each problem with the next step.
    pub(super) fn problems(&self) -> Vec<String> {
        let text = |problem: &Value, name: &str| printable(problem[name].as_str().unwrap_or_default());
        let problems = list(&self.status["problems"]).iter();
        problems.map(|problem| format!("{}: {}", text(problem, "problem"), text(problem, "next"))).collect()
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn members_with_problems_come_first() {
        let member = |name: &str, status: &str| json!({ "id": name, "name": name, "status": status });
        let members = [member("a", "alive"), member("b", "left"), member("c", "alive"), member("d", "down")];
        let lagging = json!([{ "name": "c", "writes": 5, "lag_ms": 3200 }]);
        let convergence = json!({ "holding": 2, "known": 3, "lagging": lagging });
        let problems = json!([{ "problem": "1 member is down: d", "next": "look" }]);
        let status = json!({ "convergence": convergence, "keys": 7, "problems": problems });
        let cluster = Cluster::new(Value::Null, status, &members, &[json!({ "id": "a", "rtt_ms": 1.5 })]);
        let cells: Vec<[String; 6]> = cluster.rows.iter().map(Row::cells).collect();
        assert_eq!(cells.iter().map(|cells| cells[0].as_str()).collect::<Vec<_>>(), ["d", "c", "a", "b"]);
        assert_eq!((cells[1][3].as_str(), cells[2][2].as_str()), ("5, for 3 s", "1.50 ms"));
        assert_eq!(cluster.verdict(), "2 of 3 members alive, 2 of 3 have all writes, 7 keys");
        assert_eq!(cluster.problems(), ["1 member is down: d: look"]);
    }
}
