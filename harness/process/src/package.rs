//! Names the command that installs a missing program on the user's Linux distribution.

/// A program that the user has to install.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Package {
    Postgres,
    Redis,
    RabbitMq,
    Python,
    MariaDb,
}

impl Package {
    /// Returns the command that installs the package on this machine. For an unknown distribution,
    /// the command uses conda-forge.
    pub fn install_command(self) -> String {
        let release = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
        self.command_for(&release, nix::unistd::geteuid().is_root())
    }

    /// `release` is the text of `/etc/os-release`.
    fn command_for(self, release: &str, is_root: bool) -> String {
        let ids = |key| {
            let value = release.lines().find_map(|line| line.strip_prefix(key));
            value.unwrap_or_default().split(['"', '\'', ' '])
        };
        let package = |names: [&'static str; 5]| names[self as usize];
        let native = ids("ID=").chain(ids("ID_LIKE=")).find_map(|id| {
            let (command, names) = match id {
                "debian" | "ubuntu" => (
                    "apt-get install",
                    [
                        "postgresql",
                        "redis-server",
                        "rabbitmq-server",
                        "python3",
                        "mariadb-server",
                    ],
                ),
                "fedora" | "rhel" => (
                    "dnf install",
                    [
                        "postgresql-server",
                        "redis",
                        "rabbitmq-server",
                        "python3",
                        "mariadb-server",
                    ],
                ),
                "suse" | "opensuse" => (
                    "zypper install",
                    [
                        "postgresql-server",
                        "redis",
                        "rabbitmq-server",
                        "python3",
                        "mariadb",
                    ],
                ),
                "arch" => (
                    "pacman -S",
                    ["postgresql", "valkey", "rabbitmq", "python", "mariadb"],
                ),
                "alpine" => (
                    "apk add",
                    [
                        "postgresql",
                        "redis",
                        "rabbitmq-server",
                        "python3",
                        "mariadb",
                    ],
                ),
                _ => return None,
            };
            let sudo = if is_root { "" } else { "sudo " };
            Some(format!("{sudo}{command} {}", package(names)))
        });
        native.unwrap_or_else(|| {
            let name = package([
                "postgresql",
                "redis-server",
                "rabbitmq-server",
                "python",
                "mysql-server",
            ]);
            format!("conda install --channel conda-forge {name}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Package;

    #[test]
    fn command_fits_distribution_and_user() {
        let rocky = "VERSION_ID=\"9\"\nID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"";
        let commands = [
            Package::Redis.command_for("ID=debian", true),
            Package::Postgres.command_for(rocky, false),
            Package::RabbitMq.command_for("ID=nixos", false),
        ];
        let expected = [
            "apt-get install redis-server",
            "sudo dnf install postgresql-server",
            "conda install --channel conda-forge rabbitmq-server",
        ];
        assert_eq!(commands, expected);
    }
}
