//! A SOCKS5 proxy that requires a login, and connects only to loopback.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const VERSION: u8 = 5;
const METHOD_LOGIN: u8 = 2;
const ADDRESS_IPV4: u8 = 1;

pub struct SocksProxy {
    pub address: SocketAddr,
    _task: JoinSet<()>,
}

impl SocksProxy {
    pub async fn start(user: &'static str, password: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(serve(client, user, password));
            }
        });
        Self {
            address,
            _task: task,
        }
    }
}

/// Reads a length, and that many bytes.
async fn counted(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; client.read_u8().await?.into()];
    client.read_exact(&mut bytes).await?;
    Ok(bytes)
}

async fn serve(mut client: TcpStream, user: &str, password: &str) -> io::Result<()> {
    let _version = client.read_u8().await?;
    if !counted(&mut client).await?.contains(&METHOD_LOGIN) {
        return client.write_all(&[VERSION, 0xff]).await;
    }
    client.write_all(&[VERSION, METHOD_LOGIN]).await?;

    let _version = client.read_u8().await?;
    let given_user = counted(&mut client).await?;
    let given_password = counted(&mut client).await?;
    if given_user != user.as_bytes() || given_password != password.as_bytes() {
        return client.write_all(&[1, 1]).await;
    }
    client.write_all(&[1, 0]).await?;

    let mut request = [0; 4];
    client.read_exact(&mut request).await?;
    if request[3] == ADDRESS_IPV4 {
        let _address = client.read_u32().await?;
    } else {
        let _name = counted(&mut client).await?;
    }
    let port = client.read_u16().await?;
    let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    let connected = [VERSION, 0, 0, ADDRESS_IPV4, 0, 0, 0, 0, 0, 0];
    client.write_all(&connected).await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
