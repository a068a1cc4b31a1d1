//! A load balancer that cuts idle connections, and does not look into them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use ipam_client::Access;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::ControlPlane;

/// A running load balancer, which stops when dropped.
pub struct Balancer {
    /// Access to the API server through the load balancer.
    pub access: Access,
    _task: JoinSet<()>,
}

impl ControlPlane {
    /// Starts a load balancer for the user of `access`, which cuts connections after `idle` without
    /// data.
    pub async fn balancer(&self, access: &Access, idle: Duration) -> Balancer {
        let server = SocketAddr::from((Ipv4Addr::LOCALHOST, self.ports[2]));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let own = listener.local_addr().expect("bound");
        let text = std::fs::read_to_string(access.kubeconfig.as_ref().expect("a file"));
        let text = (text.expect("readable")).replace(&server.to_string(), &own.to_string());
        let path = self.file(&format!("kubeconfig.balancer.{}", own.port()));
        std::fs::write(&path, text).expect("written");
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(relay(client, server, idle));
            }
        });
        Balancer {
            access: Access {
                kubeconfig: Some(path),
                context: None,
            },
            _task: task,
        }
    }
}

async fn relay(mut client: TcpStream, server: SocketAddr, idle: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (mut up, mut down) = (vec![0; 16_384], vec![0; 16_384]);
    loop {
        let (data, to) = tokio::select! {
            read = timeout(idle, client.read(&mut up)) => (&up[..read??], &mut server),
            read = server.read(&mut down) => (&down[..read?], &mut client),
        };
        if data.is_empty() {
            return Ok(());
        }
        to.write_all(data).await?;
    }
}
