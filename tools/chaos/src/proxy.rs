//! A TCP proxy that can be cut.
//!
//! Each controller reaches each of its peers through its own proxy. A controller sends Raft messages only on
//! connections that it opened, so cutting one proxy is a one-way partition.

use std::io;
use std::time::Duration;

use minikafka_cluster::HOST;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

pub(crate) struct Proxy {
    pub(crate) port: u16,
    active_cuts: watch::Sender<u32>,
}

impl Proxy {
    /// Forwards connections from a free loopback port to the port `target`.
    ///
    /// The proxy runs on its own thread until it is dropped. Behind the workload's tasks, Raft messages would
    /// wait long enough on a busy machine to cause elections.
    pub(crate) async fn start(target: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((HOST, 0)).await?.into_std()?;
        let port = listener.local_addr()?.port();
        let (active_cuts, cuts) = watch::channel(0);
        std::thread::Builder::new().name("proxy".to_owned()).spawn(move || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?
                .block_on(serve(listener, target, cuts))
        })?;
        Ok(Self { port, active_cuts })
    }

    /// Closes all connections, old and new, until `end` completes.
    pub(crate) async fn cut_until(&self, end: impl Future<Output = ()>) {
        self.active_cuts.send_modify(|count| *count += 1);
        end.await;
        self.active_cuts.send_modify(|count| *count -= 1);
    }
}

async fn serve(
    listener: std::net::TcpListener,
    target: u16,
    mut cuts: watch::Receiver<u32>,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _dropped = cuts.wait_for(|_| false) => return Ok(()),
        };
        let Ok((client, _)) = accepted else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let mut cuts = cuts.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = cuts.wait_for(|count| *count > 0) => {}
                _ = forward(client, target) => {}
            }
        });
    }
}

async fn forward(mut client: TcpStream, target: u16) -> io::Result<()> {
    let mut server = TcpStream::connect((HOST, target)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_cut_closes_connections_until_it_ends() {
        let server = TcpListener::bind((HOST, 0)).await.unwrap();
        let proxy = Proxy::start(server.local_addr().unwrap().port()).await.unwrap();
        let connect = async || TcpStream::connect((HOST, proxy.port)).await.unwrap();
        for byte in [1, 2] {
            let mut client = connect().await;
            let (mut accepted, _) = server.accept().await.unwrap();
            accepted.write_u8(byte).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), byte);
            let both_fail = async {
                assert!(client.read_u8().await.is_err());
                assert!(connect().await.read_u8().await.is_err());
            };
            proxy.cut_until(both_fail).await;
        }
    }
}
