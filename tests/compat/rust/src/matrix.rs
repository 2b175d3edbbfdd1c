// SPDX-License-Identifier: Apache-2.0

//! The Rust row of the client matrix. tests/harness/client_matrix/rows.py describes its interface.

use crate::Done;
use etcd_client::{
    Certificate, Client, ConnectOptions, Error, Identity, LockOptions, PutOptions, TlsOptions, WatchStream,
};
use std::time::Duration;
use tokio::time::sleep;

const REQUEST_PAUSE: Duration = Duration::from_millis(250);
const RENEWAL_PAUSE: Duration = Duration::from_millis(500);

async fn connect(endpoints: &str) -> Result<Client, Error> {
    let get = |name: &str| std::env::var(format!("KEYWAY_TEST_{name}")).unwrap();
    let read = |name: &str| std::fs::read(get(name)).unwrap();
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(read("CACERT")))
        .identity(Identity::from_pem(read("CERT"), read("KEY")));
    let urls: Vec<_> = endpoints.split(',').map(|endpoint| format!("https://{endpoint}")).collect();
    Client::connect(urls, Some(ConnectOptions::new().with_tls(tls).with_user(get("USER"), get("PASSWORD")))).await
}

async fn repeat_request(mut client: Client, activity: &str, key: &str) {
    loop {
        let failure = match activity {
            "write" => client.put(key, "value", None).await.err(),
            _ => client.get(key, None).await.err(),
        };
        match failure {
            Some(error) => println!("{activity} failed {error}"),
            None => println!("{activity} ok"),
        }
        sleep(REQUEST_PAUSE).await;
    }
}

async fn keep_renewing(mut client: Client, lease: i64) -> Done {
    let (mut keeper, mut responses) = client.lease_keep_alive(lease).await?;
    loop {
        keeper.keep_alive().await?;
        if responses.message().await?.is_none() {
            return Ok(());
        }
        sleep(RENEWAL_PAUSE).await;
    }
}

async fn report_events(activity: &str, mut stream: WatchStream) -> Done {
    while let Some(response) = stream.message().await? {
        for pair in response.events().iter().filter_map(|event| event.kv()) {
            println!("{activity} ok {}", pair.version());
        }
    }
    Ok(())
}

async fn report_end(activity: &str, stream: impl std::future::Future<Output = Done>) {
    let outcome = stream.await;
    println!("{activity} failed the stream has ended: {outcome:?}");
}

pub async fn run(endpoints: &str, name: &str, ttl: i64) -> Done {
    let mut client = connect(endpoints).await?;
    // A member of etcd refuses a token until it has applied the login.
    sleep(Duration::from_secs(2)).await;
    let lease = client.lease_grant(ttl, None).await?.id();
    client.put(format!("/leases/{name}"), "", Some(PutOptions::new().with_lease(lease))).await?;
    let lock_lease = client.lease_grant(ttl, None).await?.id();
    client.lock(format!("/locks/{name}"), Some(LockOptions::new().with_lease(lock_lease))).await?;
    client.put(format!("/quiet/{name}"), "", None).await?;
    let quiet = client.watch(format!("/quiet/{name}"), None).await?;
    let ticks = client.watch("/tick", None).await?;
    let key = format!("/data/{name}");
    tokio::join!(
        report_end("lease", keep_renewing(client.clone(), lease)),
        report_end("lock", keep_renewing(client.clone(), lock_lease)),
        report_end("quiet", report_events("quiet", quiet)),
        report_end("watch", report_events("watch", ticks)),
        repeat_request(client.clone(), "write", &key),
        repeat_request(client.clone(), "read", &key),
    );
    Ok(())
}
