//! The typed (serde) API.

use gossip_mesh::ErrorKind;
use gossip_mesh::testing::Network;

#[test]
fn a_value_that_json_cannot_hold_is_refused_where_it_is_written() {
    Network::check(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let latencies = a.map::<f64>("latency/");
        assert_eq!(latencies.set("a", f64::NAN).await.unwrap_err().kind, ErrorKind::Invalid);
        assert!(latencies.list()?.is_empty());
        assert!(a.typed_topic::<Vec<f32>>("t").publish(vec![f32::INFINITY]).await.is_err());
        a.map::<(Option<f64>, String)>("pair/").set("a", (None, "null".to_owned())).await?;
        Ok(())
    });
}

#[test]
fn a_value_of_another_type_spoils_only_its_key() {
    Network::check(1, async |net| {
        let [a] = net.start(["a"]).await?;
        a.map::<bool>("port/").set("db", true).await?;
        a.counter("port/visits").add(1).await?;
        a.map::<u16>("port/").set("web", 80).await?;
        let entries = a.map::<u16>("port/").entries()?;
        assert_eq!(entries.values().map(Result::is_ok).collect::<Vec<_>>(), [false, false, true]);
        let error = a.map::<u16>("port/").watch().next().await.unwrap().unwrap_err();
        assert_eq!(error.key.as_deref(), Some("db"));
        Ok(())
    });
}

#[test]
fn messages_requests_and_tasks_of_another_type_are_errors() {
    Network::check(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let mut numbers = b.typed_topic::<u8>("n").subscribe();
        a.topic("n").publish("300").await?;
        assert_eq!(numbers.next().await.unwrap().unwrap_err().kind, ErrorKind::Decode);
        a.topic("n").publish("3").await?;
        assert_eq!(numbers.next().await.unwrap()?.payload, 3);

        b.typed_service::<u8, u8>("half").serve_blocking(|request| Ok(request.input / 2))?;
        assert_eq!(a.request("b", "half", "8").await?, "4");
        assert!(a.request("b", "half", "x").await.unwrap_err().message.contains("another type"));
        assert_eq!(a.typed_service::<u8, bool>("half").request("b", 8).await.unwrap_err().kind, ErrorKind::Decode);

        let half = |mesh: &gossip_mesh::Mesh| mesh.typed_skill::<u8, u8>("half");
        half(&b).work_blocking(1, |job| Ok(job.input / 2))?;
        let task = half(&a).submit(8).await?;
        assert_eq!(half(&b).task(&task.id().to_string())?.result().await?, 4);
        assert!(a.submit("half", "x").await?.result().await.unwrap_err().message.contains("another type"));
        Ok(())
    });
}

#[test]
fn floats_keep_every_bit_and_an_empty_payload_is_a_unit() {
    Network::check(1, async |net| {
        let [a] = net.start(["a"]).await?;
        for number in (1..200).map(|step| f64::from(step) * 1.1 * 0.07) {
            a.map::<f64>("").set("k", number).await?;
            assert_eq!(a.map::<f64>("").get("k")?, Some(number));
        }
        a.typed_service::<(), u8>("load").serve(|_| async { Ok(3) })?;
        assert_eq!(a.request("a", "load", "").await?, "3");
        assert!(a.request("a", "load", "now").await.unwrap_err().message.contains("not JSON"));
        Ok(())
    });
}
