//! Embeds the files in `migrations/`.

use sqlx::SqlStr;
use sqlx::migrate::{Migration, MigrationType, Migrator};

macro_rules! files {
    ($($name:literal),+) => {
        [$(($name, include_str!(concat!("../../migrations/", $name, ".sql")))),+]
    };
}

const FILES: &[(&str, &str)] = &files![
    "0001_jobs",
    "0002_attempts",
    "0003_external",
    "0004_failures",
    "0005_fleet",
    "0006_observers",
    "0007_plans"
];

pub(super) fn migrator() -> Migrator {
    let migration = |(name, sql): &(&'static str, &'static str)| {
        let (version, description) = name
            .split_once('_')
            .expect("migrations are named `VERSION_NAME`");
        let version = version.parse().expect("the version is a number");
        let (kind, sql) = (MigrationType::Simple, SqlStr::from_static(sql));
        Migration::new(version, description.into(), kind, sql, false)
    };
    Migrator::with_migrations(FILES.iter().map(migration).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn embeds_every_migration_file() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/migrations");
        let read = Migrator::new(std::path::Path::new(folder)).await.unwrap();
        let summarize = |migrator: &Migrator| -> Vec<_> {
            let each = |migration: &Migration| {
                (
                    migration.version,
                    migration.description.clone(),
                    migration.checksum.clone(),
                )
            };
            migrator.iter().map(each).collect()
        };
        assert_eq!(summarize(&migrator()), summarize(&read));
    }
}
