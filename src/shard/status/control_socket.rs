//! The Unix socket for commands. Only the replica's user and root can open it.

pub mod location;

use std::fs::{self, Metadata};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use mio::net::{UnixListener, UnixStream};
use rustix::fs::{fchmod, Mode};
use rustix::io::Errno;
use rustix::net::sockopt::{set_socket_timeout, Timeout};
use rustix::net::{
    bind, listen, socket_with, AddressFamily, SocketAddrUnix, SocketFlags, SocketType,
};

use crate::config::Configuration;
use crate::sys::descriptors;

/// Clients that wait to be accepted.
const BACKLOG: i32 = 128;

/// Listens at a path, which is removed when this is dropped.
pub struct ControlSocket {
    path: PathBuf,
    /// The device and inode of the socket file.
    file: (u64, u64),
    listener: UnixListener,
    /// Its directory is a default one, which another user could create.
    is_default: bool,
}

/// Connects to a control socket. `timeout` also applies to each read and write.
///
/// # Errors
/// The system's; `WouldBlock` after the timeout.
pub fn connect(path: &Path, timeout: Duration) -> io::Result<std::os::unix::net::UnixStream> {
    let socket: OwnedFd = descriptors::open(|| {
        Ok(socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?)
    })?;
    // Set first, because connecting blocks while the backlog of a frozen replica is full.
    set_socket_timeout(&socket, Timeout::Send, Some(timeout))?;
    set_socket_timeout(&socket, Timeout::Recv, Some(timeout))?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)?;
    Ok(socket.into())
}

impl ControlSocket {
    /// Listens at the configured path or a default one. The error lists each path and its fault.
    pub(super) fn open_for(configuration: &Configuration) -> Result<Self, String> {
        let Configuration { topology, settings, .. } = configuration;
        let configured = settings.control_socket.as_ref();
        if let Some(path) = configured.and_then(|it| it.path_for(topology.name_of(topology.me))) {
            match Self::open(path.clone()) {
                // Two shards on one machine often have processes of the same name.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    log::warn!(
                        "no control socket at {}: {error}; using a default path",
                        path.display()
                    );
                }
                opened => return opened.map_err(|error| format!("{}: {error}", path.display())),
            }
        }
        let name = &location::names(configuration, topology.me)[0];
        Self::open_in(&location::directories(), name).or_else(|failures| {
            // On a read-only root file system, only the data directory may be writable.
            let Some(path) = settings.data_dir.as_ref().map(|it| it.join(name)) else {
                return Err(failures);
            };
            std::path::absolute(&path)
                .and_then(Self::open)
                .map_err(|error| format!("{failures}; {}: {error}", path.display()))
        })
    }

    /// Listens in the first of `directories` that is usable.
    fn open_in(directories: &[PathBuf], name: &str) -> Result<Self, String> {
        let mut failures = Vec::new();
        for directory in directories {
            let path = directory.join(name);
            match location::claim(directory).and_then(|()| Self::open(path.clone())) {
                Ok(mut socket) => {
                    socket.is_default = true;
                    return Ok(socket);
                }
                Err(error) => failures.push(format!("{}: {error}", path.display())),
            }
        }
        Err(failures.join("; "))
    }

    /// Listens at `path`. Replaces the socket of a process that has ended, and creates a missing folder.
    ///
    /// # Errors
    /// Another process listens there, the path is not a socket, or the system's.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        let address = SocketAddrUnix::new(&path)?;
        if let Some(folder) = path.parent() {
            make_private_folder(folder)?;
        }
        let socket: OwnedFd = descriptors::open(|| {
            let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
            Ok(socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?)
        })?;
        // Before it has a name: nobody else can open it for a moment.
        fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
        match bind(&socket, &address) {
            Err(Errno::ADDRINUSE) => {
                remove_stale(&path)?;
                bind(&socket, &address)?;
            }
            bound => bound?,
        }
        listen(&socket, BACKLOG)?;
        let file = file_id(&fs::symlink_metadata(&path)?);
        Ok(Self { path, file, listener: UnixListener::from(socket), is_default: false })
    }

    /// A new socket, if the file of this one has been deleted and can be created again.
    pub(super) fn replacement(&self) -> Option<Self> {
        fs::symlink_metadata(&self.path).err().filter(|it| it.kind() == io::ErrorKind::NotFound)?;
        if self.is_default {
            location::claim(self.path.parent()?).ok()?;
        }
        let mut socket = Self::open(self.path.clone()).ok()?;
        socket.is_default = self.is_default;
        Some(socket)
    }

    /// For events.
    pub(super) fn listener(&mut self) -> &mut UnixListener {
        &mut self.listener
    }

    pub(super) fn accept(&self) -> io::Result<UnixStream> {
        descriptors::open(|| Ok(self.listener.accept()?.0))
    }

    /// Where it listens.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // The path may have been removed, and reused by another process since.
        if fs::symlink_metadata(&self.path).is_ok_and(|found| file_id(&found) == self.file) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn file_id(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

/// Removes `path` only if it is a socket on which nobody listens.
fn remove_stale(path: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.file_type().is_socket() {
        return Err(io::Error::other("it exists and is not a socket"));
    }
    match descriptors::open(|| UnixStream::connect(path)) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        // `WouldBlock` means that the backlog is full, as when the owner is frozen.
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::new(io::ErrorKind::AddrInUse, "another process listens there")),
    }
}

/// One that exists is left as it is. Another replica may be creating it at the same time.
fn make_private_folder(folder: &Path) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    match fs::DirBuilder::new().mode(0o700).create(folder) {
        Err(_) if folder.as_os_str().is_empty() || folder.is_dir() => Ok(()),
        created => created,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::net::{UnixListener as Other, UnixStream as Client};
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use super::*;

    #[test]
    fn the_socket_is_its_users_alone_and_goes_with_its_process() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("new").join("p1.sock");
        let socket = ControlSocket::open(path.clone()).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o600, 0o700));
        let second = ControlSocket::open(path.clone()).err().expect("one is enough");
        assert_eq!(second.to_string(), "another process listens there");
        Client::connect(&path).unwrap();
        drop(socket);
        assert!(!path.exists());
        // As a killed process leaves it.
        drop(Other::bind(&path).unwrap());
        drop(ControlSocket::open(path.clone()).unwrap());
        assert!(!path.exists());
    }

    #[test]
    fn replicas_that_start_together_share_a_new_folder() {
        let place = tempfile::tempdir().unwrap();
        let arrived = AtomicUsize::new(0);
        let open = |name: &str, round: usize| {
            // A barrier would wake the threads too far apart.
            arrived.fetch_add(1, SeqCst);
            while arrived.load(SeqCst) < 2 * round {
                std::thread::yield_now();
            }
            ControlSocket::open(place.path().join(round.to_string()).join(name)).err()
        };
        let errors = |name| Vec::from_iter((1..=100).filter_map(|round| open(name, round)));
        let errors = std::thread::scope(|scope| {
            ["a", "b"].map(|name| scope.spawn(move || errors(name))).map(|it| it.join().unwrap())
        });
        assert!(errors.iter().all(Vec::is_empty), "{errors:?}");
    }

    #[test]
    fn nothing_but_a_dead_socket_is_removed() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("p1.sock");
        let frozen = ControlSocket::open(path.clone()).unwrap();
        while connect(&path, Duration::from_millis(1)).is_ok() {}
        let error = ControlSocket::open(path.clone()).err().expect("its backlog is only full");
        assert_eq!(error.to_string(), "another process listens there");

        fs::remove_file(&path).unwrap();
        fs::write(&path, "data").unwrap();
        drop(frozen);
        let error = ControlSocket::open(path.clone()).err().expect("a regular file");
        assert_eq!(error.to_string(), "it exists and is not a socket");
        assert_eq!(fs::read_to_string(&path).unwrap(), "data");
    }

    #[test]
    fn an_unusable_directory_is_skipped_or_reported() {
        let place = tempfile::tempdir().unwrap();
        let directories =
            ["missing/run", &"long".repeat(30), "good"].map(|it| place.path().join(it));
        let socket = ControlSocket::open_in(&directories, "p1.sock").unwrap();
        assert_eq!(socket.path(), directories[2].join("p1.sock"));
        let error = ControlSocket::open_in(&directories[..2], "p1.sock").err().unwrap();
        assert!(error.contains("missing/run/p1.sock: ") && error.contains("long/p1.sock: "));
    }
}
