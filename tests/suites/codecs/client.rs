//! The client rust (rskafka, which does not use librdkafka and has no levels); see suite.sh.
use rskafka::chrono::DateTime;
use rskafka::client::partition::{Compression, OffsetAt, UnknownTopicHandling::Retry};
use rskafka::client::ClientBuilder;
use rskafka::record::Record;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let value = std::fs::read("value")?;
    let client = ClientBuilder::new(vec![args[1].clone()]).build().await?;
    if args[0] == "produce" {
        let partition = client.partition_client(&args[2], 0, Retry).await?;
        let codec = match args[3].as_str() {
            "gzip" => Compression::Gzip,
            "snappy" => Compression::Snappy,
            "lz4" => Compression::Lz4,
            _ => Compression::Zstd,
        };
        let timestamp = DateTime::UNIX_EPOCH + std::time::UNIX_EPOCH.elapsed()?;
        for part in [&value[..100], &value] {
            let (key, value) = (Some(args[4].clone().into()), Some(part.into()));
            partition
                .produce(vec![Record { key, value, headers: Default::default(), timestamp }], codec)
                .await?;
        }
        return Ok(());
    }
    for topic in &args[2..] {
        let partition = client.partition_client(topic, 0, Retry).await?;
        let (mut next, end) = (0, partition.get_offset(OffsetAt::Latest).await?);
        while next < end {
            for r in partition.fetch_records(next, 1..10_000_000, 1000).await?.0 {
                let got = r.record.value.unwrap_or_default();
                let length = if value.starts_with(&got) { got.len() as i64 } else { -1 };
                println!(
                    "{topic} {} {length}",
                    String::from_utf8(r.record.key.unwrap_or_default())?
                );
                next = r.offset + 1;
            }
        }
    }
    Ok(())
}
