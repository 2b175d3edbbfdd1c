// SPDX-License-Identifier: Apache-2.0

//! The tour with the crate etcd-client, as its users use it: root does it, then a user who may less.

mod long_lived;
mod matrix;

use etcd_client::*;
use std::env::var;
use std::fmt::Debug;
use std::time::Duration;

type Done = Result<(), Error>;

async fn connect(endpoint: &str, user: Option<(String, String)>) -> Result<Client, Error> {
    let mut options = ConnectOptions::new().with_timeout(Duration::from_secs(15));
    let mut scheme = "http";
    if let Ok(authority) = var("KEYWAY_TEST_CACERT") {
        let read = |name: &str| std::fs::read(var(name).unwrap()).unwrap();
        let identity = Identity::from_pem(read("KEYWAY_TEST_CERT"), read("KEYWAY_TEST_KEY"));
        let authority = Certificate::from_pem(std::fs::read(authority).unwrap());
        options = options.with_tls(TlsOptions::new().ca_certificate(authority).identity(identity));
        scheme = "https";
    }
    if let Some((name, password)) = user {
        options = options.with_user(name, password);
    }
    Client::connect([format!("{scheme}://{endpoint}")], Some(options)).await
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn pair(pair: &KeyValue) -> String {
    let leased = if pair.lease() == 0 { "" } else { " leased" };
    let revisions = (pair.create_revision(), pair.mod_revision(), pair.version());
    format!("{}={} {revisions:?}{leased}", text(pair.key()), text(pair.value()))
}

fn pairs(pairs: &[KeyValue]) -> Vec<String> {
    pairs.iter().map(pair).collect()
}

/// The codes and texts of the errors are part of the transcript.
fn attempt<T: Debug>(step: &str, result: Result<T, Error>) {
    match result {
        Ok(_) => println!("{step}: done"),
        Err(Error::GRpcStatus(status)) => println!("{step}: {:?} {}", status.code(), status.message()),
        Err(error) => println!("{step}: {error}"),
    }
}

async fn keys(client: &mut Client) -> Done {
    for name in ["a", "b", "c", "d"] {
        let reply = client.put(format!("k/{name}"), format!("1{name}"), None).await?;
        println!("put: {}", reply.header().unwrap().revision());
    }
    let reply = client.put("k/b", "2b", Some(PutOptions::new().with_prev_key())).await?;
    println!("put prev: {:?}", reply.prev_key().map(pair));
    println!("get: {:?}", pairs(client.get("k/b", None).await?.kvs()));
    println!("get missing: {:?}", pairs(client.get("none", None).await?.kvs()));
    let prefix = GetOptions::new().with_prefix();
    println!("prefix: {:?}", pairs(client.get("k/", Some(prefix.clone())).await?.kvs()));
    let sorted = prefix.with_limit(2).with_keys_only().with_sort(SortTarget::Mod, SortOrder::Descend);
    let reply = client.get("k/", Some(sorted)).await?;
    println!("sorted: {:?} {} {}", pairs(reply.kvs()), reply.more(), reply.count());
    let mut stream = client.kv_client().get_stream("k/", Some(GetOptions::new().with_prefix())).await?;
    while let Some(part) = stream.message().await? {
        println!("stream: {:?}", pairs(part.kvs()));
    }
    attempt("future", client.get("k/b", Some(GetOptions::new().with_revision(1000))).await);
    attempt("empty key", client.put("", "x", None).await);
    for _ in 0..2 {
        let txn = Txn::new()
            .when([Compare::create_revision("t", CompareOp::Equal, 0)])
            .and_then([TxnOp::put("t", "1", None)])
            .or_else([TxnOp::get("t", None), TxnOp::delete("t", None)]);
        let reply = client.txn(txn).await?;
        println!("txn: {} {}", reply.succeeded(), reply.op_responses().len());
    }
    let range = DeleteOptions::new().with_range("k/d").with_prev_key();
    println!("delete: {:?}", pairs(client.delete("k/c", Some(range)).await?.prev_kvs()));
    Ok(())
}

async fn watch(client: &mut Client, prefix: &str, count: usize) -> Done {
    let options = WatchOptions::new().with_prefix().with_start_revision(2).with_prev_key();
    let mut stream = client.watch(prefix, Some(options)).await?;
    let mut seen = 0;
    while seen < count {
        let Some(reply) = stream.message().await? else { break };
        for event in reply.events() {
            let (now, before) = (event.kv().map(pair), event.prev_kv().map(pair));
            println!("watch: {:?} {now:?} {before:?}", event.event_type());
            seen += 1;
        }
        if reply.canceled() {
            println!("watch: canceled {} {}", reply.compact_revision(), reply.cancel_reason());
            break;
        }
    }
    Ok(())
}

async fn leases(client: &mut Client) -> Done {
    let lease = client.lease_grant(100, None).await?.id();
    client.put("l/a", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut replies) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    println!("keep alive: {:?}", replies.message().await?.map(|reply| reply.ttl()));
    let left = client.lease_time_to_live(lease, Some(LeaseTimeToLiveOptions::new().with_keys())).await?;
    let keys: Vec<_> = left.keys().iter().map(|key| text(key)).collect();
    println!("time to live: {} {} {keys:?}", left.granted_ttl(), left.ttl() > 90);
    let lock = client.lock("lock", Some(LockOptions::new().with_lease(lease))).await?;
    println!("lock: {}", lock.key().starts_with(b"lock/"));
    client.unlock(lock.key()).await?;
    let campaign = client.campaign("election", "me", lease).await?;
    println!("leader: {:?}", client.leader("election").await?.kv().map(|kv| text(kv.value())));
    let resign = ResignOptions::new().with_leader(campaign.leader().unwrap().clone());
    client.resign(Some(resign)).await?;
    attempt("no leader", client.leader("election").await);
    client.lease_revoke(lease).await?;
    attempt("revoke again", client.lease_revoke(lease).await);
    watch(client, "l/", 2).await
}

/// Needs users: a client with a password is answered with an error where there are none.
async fn users(root: &mut Client, endpoint: &str) -> Done {
    root.role_add("reader").await?;
    root.role_grant_permission("reader", Permission::read("k/").with_prefix()).await?;
    root.user_add("guest", "of guest", None).await?;
    root.user_grant_role("guest", "reader").await?;
    println!("users: {:?} {:?}", root.user_get("guest").await?.roles(), root.user_list().await?.users());
    attempt("user again", root.user_add("guest", "x", None).await);
    let user = |password: &str| Some(("guest".to_string(), password.to_string()));
    let mut guest = connect(endpoint, user("of guest")).await?;
    println!("guest reads: {:?}", pairs(guest.get("k/", Some(GetOptions::new().with_prefix())).await?.kvs()));
    attempt("guest reads more", guest.get("l/", None).await);
    attempt("guest writes", guest.put("k/a", "x", None).await);
    attempt("guest adds a user", guest.user_add("x", "x", None).await);
    watch(&mut guest, "k/", 6).await?;
    watch(&mut guest, "l/", 1).await?;
    attempt("wrong password", connect(endpoint, user("a wrong one")).await.map(|_| ()));
    root.user_change_password("guest", "a new one").await?;
    attempt("old token", guest.get("k/a", None).await);
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Done {
    if let [_, endpoints, name, ttl] = &std::env::args().collect::<Vec<_>>()[..] {
        return matrix::run(endpoints, name, ttl.parse().expect("a TTL")).await;
    }
    let endpoint = std::env::args().nth(1).expect("an endpoint");
    if var("KEYWAY_TEST_PASSWORD_FILE").is_ok() {
        return long_lived::run(&endpoint).await;
    }
    let user = var("KEYWAY_TEST_USER").ok().zip(var("KEYWAY_TEST_PASSWORD").ok());
    let mut client = connect(&endpoint, user).await?;
    keys(&mut client).await?;
    watch(&mut client, "k/", 6).await?;
    leases(&mut client).await?;
    users(&mut client, &endpoint).await?;
    let status = client.status().await?;
    println!("status: {} {} {}", &status.version()[..2], status.leader() != 0, status.is_learner());
    println!("members: {}", !client.member_list().await?.members()[0].name().is_empty());
    client.compact(6, None).await?;
    attempt("compact again", client.compact(6, None).await);
    attempt("get compacted", client.get("k/b", Some(GetOptions::new().with_revision(3))).await);
    watch(&mut client, "k/", 1).await
}
