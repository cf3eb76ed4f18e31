//! Replies to a request at once, and then stores a note in a task.

use sqlx::PgPool;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

async fn store(pool: PgPool) {
    let insert = sqlx::query("insert into notes values ($1)").bind("hello");
    let _ = insert.execute(&pool).await;
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pool = PgPool::connect("postgres://app@localhost/app").await?;
    let listener = TcpListener::bind("127.0.0.1:8000").await?;
    loop {
        let (mut client, _) = listener.accept().await?;
        let mut request = [0; 4096];
        if client.read(&mut request).await.is_ok() && request.starts_with(b"POST") {
            tokio::spawn(store(pool.clone()));
        }
        let reply = b"HTTP/1.1 202 Accepted\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        let _ = client.write_all(reply).await;
    }
}
