//! Decides whether an embedded server can replace a Compose service.
//!
//! A server in a container does not follow the clock, so an embedded one is the better default.

use std::path::PathBuf;

use rehearsal_core::env_file::Variables;

use super::compose::Service;

/// The official images, each with the programs that can replace it.
const SERVERS: [(&str, &[&str]); 6] = [
    ("postgres", &["postgres"]),
    ("mysql", &["mysqld"]),
    ("mariadb", &["mariadbd"]),
    ("redis", &["redis-server", "valkey-server"]),
    ("valkey/valkey", &["redis-server", "valkey-server"]),
    ("rabbitmq", &["rabbitmq-server"]),
];
/// Distributions keep servers out of an ordinary user's `PATH`.
const SERVER_DIRECTORIES: [&str; 4] = [
    "/usr/sbin",
    "/usr/libexec",
    "/usr/local/mysql/bin",
    "/usr/lib/rabbitmq/bin",
];
/// The versions of PostgreSQL to look for. The embedded server needs at least the first.
const POSTGRES_VERSIONS: std::ops::Range<u32> = 15..30;
/// The mounts that hold data or a schema. Any other one may configure the server.
const DATA_MOUNTS: [&str; 3] = ["/var/lib/", "/data", "/docker-entrypoint-initdb.d"];

/// The reason why a server stays in its container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("its image is not a plain official one, and may have extensions")]
    Image,
    #[error("the Compose file configures it")]
    Configuration,
    #[error("the same server is not installed on this machine")]
    NotInstalled,
}

/// Returns why `service` needs its container. `has_program` says whether a server is installed.
pub(super) fn find_obstacle(
    service: &Service,
    has_program: impl Fn(&str) -> bool,
) -> Option<Obstacle> {
    let image = service.image.as_deref().unwrap_or_default();
    let image = image
        .trim_start_matches("docker.io/")
        .trim_start_matches("library/");
    let name = image.split([':', '@']).next().unwrap_or(image);
    let server = SERVERS.iter().find(|(official, _)| *official == name);
    let Some((_, programs)) = server.filter(|_| service.build.is_none()) else {
        return Some(Obstacle::Image);
    };
    let is_data = |target: &String| DATA_MOUNTS.iter().any(|mount| target.starts_with(*mount));
    let has_own_command = service.command.is_some() || service.entrypoint.is_some();
    let has_own_files =
        service.unsupported_keys.contains("configs") || !service.volumes.keys().all(is_data);
    if has_own_command || has_own_files {
        return Some(Obstacle::Configuration);
    }
    // The harness prefers MariaDB, which also installs a `mysqld`, and its SQL differs.
    let is_shadowed = name == "mysql" && has_program("mariadbd");
    (is_shadowed || !programs.iter().copied().any(has_program)).then_some(Obstacle::NotInstalled)
}

/// Returns whether this machine has a server's program. `env` has the variables of the harness.
pub(super) fn is_installed(program: &str, env: &Variables) -> bool {
    let variables = ["PG_BIN", "PATH"]
        .into_iter()
        .filter_map(|name| env.get(name));
    let versions = POSTGRES_VERSIONS.flat_map(|version| {
        [
            format!("/usr/lib/postgresql/{version}/bin"),
            format!("/usr/pgsql-{version}/bin"),
        ]
    });
    variables
        .flat_map(std::env::split_paths)
        .chain(SERVER_DIRECTORIES.map(PathBuf::from))
        .chain(versions.map(PathBuf::from))
        .any(|directory| directory.join(program).is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(image: &str) -> Service {
        Service {
            image: Some(image.to_owned()),
            ..Service::default()
        }
    }

    #[test]
    fn only_an_official_image_of_an_installed_server_is_replaced() {
        for (image, expected) in [
            ("postgres:16-alpine", None),
            ("docker.io/library/redis", None),
            ("mariadb:11", None),
            ("mysql:8", Some(Obstacle::NotInstalled)),
            ("rabbitmq:4", Some(Obstacle::NotInstalled)),
            ("postgis/postgis", Some(Obstacle::Image)),
            ("redis/redis-stack", Some(Obstacle::Image)),
        ] {
            let found = find_obstacle(&service(image), |program| program != "rabbitmq-server");
            assert_eq!(found, expected, "{image}");
        }
    }

    #[test]
    fn a_data_volume_is_not_configuration() {
        let mut redis = service("redis");
        redis.volumes.insert("/data".to_owned(), None);
        assert_eq!(find_obstacle(&redis, |_| true), None);
        redis.volumes.insert("/etc/redis".to_owned(), None);
        assert_eq!(
            find_obstacle(&redis, |_| true),
            Some(Obstacle::Configuration)
        );
    }
}
