//! Finds the files that determine the result of a `prepare` command, so that it can be cached.

use std::fs;
use std::path::Path;

/// Where Django, Rails, Alembic, Flyway, Prisma and most other tools keep migrations and seeds.
const SCHEMA_NAMES: &str = "migrations migration migrate alembic seeds seeders schema.rb seeds.rb structure.sql \
    schema.prisma";
/// A change to one of these can bring the migrations of another library version.
const LOCK_FILES: &str = "requirements.txt pyproject.toml uv.lock poetry.lock Pipfile.lock Gemfile.lock \
    package-lock.json yarn.lock pnpm-lock.yaml composer.lock Cargo.lock go.sum pom.xml build.gradle";
const FOREIGN_DIRECTORIES: &str = "node_modules vendor target reports site-packages";
/// Enough for `src/main/resources/db/migration`.
const MAX_DEPTH: usize = 5;

/// Returns the paths under `root`, relative to it.
pub(super) fn find(root: &Path) -> Vec<String> {
    let mut found: Vec<String> = LOCK_FILES.split_whitespace().map(str::to_owned).collect();
    found.retain(|name| root.join(name).is_file());
    search(root, Path::new(""), &mut found);
    found.sort();
    found
}

fn search(root: &Path, directory: &Path, found: &mut Vec<String>) {
    let is_in = |list: &str, name: &str| list.split_whitespace().any(|it| it == name);
    for entry in fs::read_dir(root.join(directory))
        .into_iter()
        .flatten()
        .flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = directory.join(&name);
        let is_foreign = name.starts_with('.')
            || is_in(FOREIGN_DIRECTORIES, &name)
            || entry.path().join("pyvenv.cfg").exists();
        if is_in(SCHEMA_NAMES, &name) || path.extension().is_some_and(|it| it == "sql") {
            found.push(path.display().to_string());
        } else if !is_foreign
            && path.iter().count() < MAX_DEPTH
            && entry.file_type().is_ok_and(|it| it.is_dir())
        {
            search(root, &path, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_application_s_own_migrations_and_lock_files() {
        let root = tempfile::tempdir().unwrap();
        for file in [
            "shop/migrations/1.py",
            "db/schema.sql",
            "uv.lock",
            "app.py",
            "env/pyvenv.cfg",
            "env/a/migrations/1.py",
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        assert_eq!(
            find(root.path()),
            ["db/schema.sql", "shop/migrations", "uv.lock"]
        );
    }
}
