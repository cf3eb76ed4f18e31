//! The tables that `c/addresses.c` reads.
//!
//! A rehearsal has one directory, with a subdirectory for each process. Every entry is a symbolic
//! link whose target is its value, so `ls -l` shows a table.
//!
//! | Entry | Value | Meaning |
//! |---|---|---|
//! | `own:PORT` | | The harness or a process of the rehearsal listens there. |
//! | `socket:HASH` | | A process of the rehearsal has bound the Unix socket with this path. |
//! | `PROCESS/IP:PORT`, `PROCESS/IP` | `IP:PORT` | Where a connection goes. Port 0 keeps its port. |
//! | `PROCESS/bind:PORT` | `PORT` | The private port that replaces a fixed one. |
//! | `PROCESS/near:IP` | | Another address of this machine. |
//! | `PROCESS/isolated` | | The process has a network of its own, so its ports stay as they are. |
//! | `PROCESS/guarded` | words | The Unix sockets that are refused unless they have a route. |
//! | `PROCESS/observer` | `IP:PORT` | Where the connections go that would be refused. |
//! | `PROCESS/trust:NAME` | a path | The file that replaces a list of certificate authorities. |
//!
//! The library adds the ports that a process binds, and appends its reports to `PROCESS/log`.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::library::{Library, Variables, create_directory, write};

/// Words in the file names of the Unix sockets on which a developer's own servers listen.
const GUARDED: &str = ".s.PGSQL. redis valkey mysql maria mongodb memcached";
/// The lists of authorities that certifi, Stripe's clients and the operating system bring.
const AUTHORITY_LISTS: [&str; 3] = ["cacert.pem", "ca-certificates.crt", "ca-bundle.crt"];

/// The tables of one rehearsal. Dropping this value removes them.
#[derive(Debug)]
pub struct Tables {
    library: Library,
    directory: PathBuf,
    mode: u32,
}

/// The table of one process and its descendants.
pub struct Routes<'a> {
    tables: &'a Tables,
    directory: PathBuf,
}

/// Something that the library has seen a process do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The name that was given to [`Tables::add_process`].
    pub process: String,
    pub event: Event,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// It connected to an address without a route.
    Connect {
        /// A name, an IP address or the path of a Unix socket.
        host: String,
        /// `None` for a Unix socket.
        port: Option<u16>,
        /// The source port of the connection to the observer, or 0 without one.
        source_port: u16,
    },
    /// It bound a fixed port that its table did not list.
    Bind { port: u16 },
}

impl Tables {
    /// Creates tables under a `name` that is unique in the run. With `is_shared`, processes of any
    /// user can follow them, so the name must be hard to guess.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn create(library: &Library, name: &str, is_shared: bool) -> io::Result<Self> {
        // The sticky bit keeps a process from replacing the harness's entries.
        let mode = if is_shared { 0o1733 } else { 0o700 };
        let directory = library.directory().join(name);
        create_directory(&directory, mode)?;
        Ok(Self {
            library: library.clone(),
            directory,
            mode,
        })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Lets every process connect to a port of this machine.
    ///
    /// # Errors
    /// Fails if the entry cannot be written.
    pub fn add_own_port(&self, port: u16) -> io::Result<()> {
        add(&self.directory, &format!("own:{port}"), "1")
    }

    /// Returns whether the harness or a process has listened on `port`.
    pub fn is_own_port(&self, port: u16) -> bool {
        self.directory.join(format!("own:{port}")).is_symlink()
    }

    /// Creates the table of a process. An isolated process has its own network and file system.
    ///
    /// # Errors
    /// Fails if the table cannot be written, or `name` has one already.
    pub fn add_process(&self, name: &str, is_isolated: bool) -> io::Result<Routes<'_>> {
        let directory = self.directory.join(name);
        create_directory(&directory, self.mode)?;
        write(&directory.join("log"), b"", 0o622)?;
        add(&directory, "guarded", GUARDED)?;
        if is_isolated {
            add(&directory, "isolated", "1")?;
        }
        Ok(Routes {
            tables: self,
            directory,
        })
    }

    /// Returns what the processes have reported so far, in each one's own order.
    pub fn reports(&self) -> Vec<Report> {
        let entries = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        let mut processes: Vec<_> = entries
            .filter(|it| it.file_type().is_ok_and(|it| it.is_dir()))
            .collect();
        processes.sort_by_key(fs::DirEntry::file_name);
        let mut reports = Vec::new();
        for entry in processes {
            let log = fs::read(entry.path().join("log")).unwrap_or_default();
            let process = entry.file_name().to_string_lossy().into_owned();
            let log = String::from_utf8_lossy(&log);
            reports.extend(log.lines().filter_map(parse_event).map(|event| Report {
                process: process.clone(),
                event,
            }));
        }
        reports
    }
}

impl Drop for Tables {
    fn drop(&mut self) {
        // The run's final cleanup removes the parent directory in any case.
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// Each method fails if its entry cannot be written. The first route for an address wins.
impl Routes<'_> {
    /// Sends the connections to `host` to an IPv4 `target`. Without a `port`, it applies to all. A
    /// `host` that starts with `/` is a Unix socket, of which only the file name counts.
    pub fn redirect(&self, host: &str, port: Option<u16>, target: SocketAddr) -> io::Result<()> {
        add(&self.directory, &key(host, port), &target.to_string())
    }

    /// Lets the process connect to the Unix socket at `path`.
    pub fn allow_socket(&self, path: &str) -> io::Result<()> {
        add(&self.directory, &key(path, None), "allowed")
    }

    /// Treats `ip` as an address of this machine.
    pub fn add_own_address(&self, ip: IpAddr) -> io::Result<()> {
        add(&self.directory, &format!("near:{ip}"), "1")
    }

    /// Makes the process listen on `private` if it asks for the port `fixed`.
    pub fn move_port(&self, fixed: u16, private: u16) -> io::Result<()> {
        add(
            &self.directory,
            &format!("bind:{fixed}"),
            &private.to_string(),
        )
    }

    /// Sends the connections without a route to `observer`, instead of refusing them.
    pub fn observe(&self, observer: SocketAddr) -> io::Result<()> {
        add(&self.directory, "observer", &observer.to_string())
    }

    /// Replaces the lists of certificate authorities that libraries bring with `file`.
    pub fn trust(&self, file: &Path) -> io::Result<()> {
        let mut keys = AUTHORITY_LISTS.iter().map(|name| format!("trust:{name}"));
        keys.try_for_each(|key| add(&self.directory, &key, &file.to_string_lossy()))
    }

    /// Adds the variables that make a process and its descendants follow this table.
    pub fn attach(&self, variables: &mut Variables) {
        self.tables.library.preload(variables);
        variables.insert("REHEARSE_ROUTES".into(), self.directory.clone().into());
    }
}

fn add(directory: &Path, key: &str, value: &str) -> io::Result<()> {
    match symlink(value, directory.join(key)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        added => added,
    }
}

fn key(host: &str, port: Option<u16>) -> String {
    let ip = match host.rsplit_once('/') {
        Some((_, file)) => address_of(file).into(),
        None if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
        None => (host.parse::<IpAddr>()).unwrap_or_else(|_| address_of(host).into()),
    };
    port.map_or_else(|| ip.to_string(), |port| format!("{ip}:{port}"))
}

/// Returns the loopback address that stands for a name. It is an FNV-1a hash, so that every process
/// gets the same one without asking.
fn address_of(name: &str) -> Ipv4Addr {
    let hash = name.bytes().fold(2_166_136_261_u32, |hash, byte| {
        (hash ^ u32::from(byte.to_ascii_lowercase())).wrapping_mul(16_777_619)
    });
    let [_, second, third, fourth] = hash.to_be_bytes();
    // The lower half has the addresses that people use, and 127.255.255.255 is for broadcasts.
    Ipv4Addr::new(127, 128 + second % 127, third, fourth)
}

fn parse_event(line: &str) -> Option<Event> {
    let mut fields = line.splitn(4, ' ');
    let (event, port) = (fields.next()?, fields.next()?.parse().ok()?);
    let (source_port, host) = (fields.next()?.parse().ok()?, fields.next()?);
    Some(match (event, port) {
        ("bind", _) => Event::Bind { port },
        (_, 0) => Event::Connect {
            host: Path::new("/").join(host).to_string_lossy().into_owned(),
            port: None,
            source_port,
        },
        _ => Event::Connect {
            host: host.trim_end_matches('.').to_ascii_lowercase(),
            port: Some(port),
            source_port,
        },
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::process::Command;

    use super::*;

    /// Runs a Python `script` under the routes that `set_up` adds. Returns its output and reports.
    fn run(script: &str, set_up: impl FnOnce(&Routes<'_>)) -> (String, Vec<Event>) {
        let directory = tempfile::tempdir().unwrap();
        let library = Library::install(directory.path().to_owned()).unwrap();
        let (tables, mut variables) = (
            Tables::create(&library, "t", false).unwrap(),
            Variables::new(),
        );
        let routes = tables.add_process("p", false).unwrap();
        set_up(&routes);
        routes.attach(&mut variables);
        let script = format!(
            "from socket import *\n\
             def reach(to, family=AF_INET):\n  it = socket(family)\n  \
             print('refused' if it.connect_ex(to) else it.getpeername()[1])\n{script}"
        );
        let output = Command::new("python3")
            .args(["-c", &script])
            .envs(variables)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let printed = String::from_utf8(output.stdout).unwrap().replace('\n', " ");
        (
            printed,
            tables.reports().into_iter().map(|it| it.event).collect(),
        )
    }

    fn server() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    #[test]
    fn every_spelling_of_an_address_is_redirected() {
        let (_server, proxy) = server();
        let script = "reach(('DB.', 1)); reach(('127.0.0.1', 5432)); reach(('10.0.0.7', 80)); \
                      reach('/run/x/redis.sock', AF_UNIX)";
        let (printed, reports) = run(script, |routes| {
            let addresses = [
                ("db", None),
                ("localhost", Some(5432)),
                ("10.0.0.7", Some(80)),
                ("/redis.sock", None),
            ];
            for (host, port) in addresses {
                routes.redirect(host, port, proxy).unwrap();
            }
        });
        assert_eq!(
            (printed, reports),
            (format!("{} ", proxy.port()).repeat(4), vec![])
        );
    }

    #[test]
    fn any_other_address_is_refused_and_reported() {
        let (_server, real) = server();
        let script = format!(
            "reach(('localhost', {})); reach(('pay.example', 443))",
            real.port()
        );
        let refused = |host: &str, port| Event::Connect {
            host: host.to_owned(),
            port: Some(port),
            source_port: 0,
        };
        let expected = vec![
            refused("localhost", real.port()),
            refused("pay.example", 443),
        ];
        assert_eq!(
            run(&script, |_| ()),
            ("refused refused ".to_owned(), expected)
        );
    }

    #[test]
    fn a_fixed_port_is_private_but_its_owner_reaches_it() {
        let (_server, taken) = server();
        let port = taken.port();
        let script = format!(
            "own = create_server(('', {port})); reach(('localhost', {port})); own.accept()"
        );
        let (printed, reports) = run(&script, |_| ());
        assert_ne!(printed.trim().parse::<u16>().unwrap(), port);
        assert_eq!(reports, [Event::Bind { port }]);
    }
}
