//! Recognizes the servers that have no proxy, such as NATS.

/// The page that explains how to run a server without a proxy.
pub(super) const OTHER_BROKERS: &str = "\"Other brokers\" in docs/reference/queues.md";

/// Servers without a proxy: their name, their port and the words in their image names.
const UNPROXIED: &[(&str, u16, &str)] = &[
    ("ZooKeeper", 2181, "zookeeper"),
    ("MongoDB", 27017, "mongo mongodb"),
    ("SQL Server", 1433, "mssql sqlserver"),
    ("NATS", 4222, "nats"),
    ("Elasticsearch", 9200, "elasticsearch opensearch"),
    ("Meilisearch", 7700, "meilisearch"),
    ("Solr", 8983, "solr"),
    ("ClickHouse", 8123, "clickhouse"),
    ("Cassandra", 9042, "cassandra scylla"),
    ("CouchDB", 5984, "couchdb"),
    ("Memcached", 11211, "memcached"),
    ("Pulsar", 6650, "pulsar"),
    ("ActiveMQ", 61616, "activemq artemis"),
    ("Mosquitto", 1883, "mosquitto mqtt"),
    ("beanstalkd", 11300, "beanstalkd"),
];

/// Returns the name and port of a server without a proxy, given a word such as `opensearch`.
pub(super) fn unproxied_server(word: &str) -> Option<(&'static str, u16)> {
    let found = UNPROXIED.iter().find(|(.., words)| has_word(word, words));
    found.map(|(name, port, _)| (*name, *port))
}

/// Returns the name of the server without a proxy that usually listens on `port`.
pub(super) fn server_at(port: u16) -> Option<&'static str> {
    UNPROXIED
        .iter()
        .find(|(_, usual, _)| *usual == port)
        .map(|(name, ..)| *name)
}

pub(super) fn unproxied_message(server: &str) -> String {
    format!(
        "{server} has no proxy, so it runs as a process, and the harness neither sees its calls \
         nor compares its data; see {OTHER_BROKERS}"
    )
}

/// Returns whether a part of `name` is one of the space-separated `words`.
pub(super) fn has_word(name: &str, words: &str) -> bool {
    let name = name.to_lowercase();
    let mut parts = name.split(['-', '_', '.', '/']);
    parts.any(|part| words.split_whitespace().any(|word| word == part))
}
