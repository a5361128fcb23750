//! Network and mount namespaces for the driver and its children. No other process sees their
//! firewall rules and mounts, and the kernel removes both when the run ends, however it ends.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The namespaces that the driver has left.
const OUTER_NAMESPACES: &str = "PROCESS_TEST_OUTER_NAMESPACES";

/// Proof that the driver runs in namespaces of its own.
#[derive(Clone, Copy)]
pub struct Sandbox(());

impl Sandbox {
    /// Starts the driver again in new namespaces, so call it before anything else. The error says
    /// why this machine does not allow them.
    pub fn enter() -> Result<Self, String> {
        let namespaces = ["net", "mnt"].map(|kind| {
            std::fs::read_link(format!("/proc/self/ns/{kind}")).unwrap().display().to_string()
        });
        if let Ok(outer) = std::env::var(OUTER_NAMESPACES) {
            assert!(namespaces.iter().all(|it| !outer.contains(it)), "still in {outer}");
            run_tool(Command::new("ip").args(["link", "set", "lo", "up"])).unwrap();
            return Ok(Self(()));
        }
        let mut reason = String::new();
        // Without root, a user namespace gives the rights over the other two.
        for rights in [None, Some("--map-root-user")] {
            let unshare = || {
                let mut command = Command::new("unshare");
                command.args(["--net", "--mount", "--propagation=private"]).args(rights);
                command
            };
            let probe = "ip link set lo up && mount -t tmpfs none /tmp";
            if let Err(error) = run_tool(unshare().args(["sh", "-c", probe])) {
                reason = error;
                continue;
            }
            let error = unshare()
                .arg(std::env::current_exe().unwrap())
                .args(std::env::args_os().skip(1))
                .env(OUTER_NAMESPACES, namespaces.join(" "))
                .exec();
            panic!("cannot run unshare: {error}");
        }
        Err(format!(
            "{reason} (this needs unshare, ip, and root or user namespaces: see \
             kernel.unprivileged_userns_clone, kernel.apparmor_restrict_unprivileged_userns and \
             user.max_user_namespaces)"
        ))
    }

    /// Mounts a file system in memory on `directory`, which is created if necessary.
    pub fn small_disk(self, directory: &Path, bytes: u64) -> SmallDisk {
        std::fs::create_dir_all(directory).unwrap();
        let disk = SmallDisk { directory: directory.to_owned(), bytes };
        disk.mount(&format!("size={bytes}")).unwrap();
        disk
    }
}

/// A file system that can fill up. It is unmounted when it is dropped.
pub struct SmallDisk {
    directory: PathBuf,
    bytes: u64,
}

impl SmallDisk {
    /// Shrinks it to the size of its contents.
    pub fn fill(&self) {
        let shrink = || {
            let used =
                run_tool(Command::new("df").args(["-k", "--output=used"]).arg(&self.directory))?;
            let kib: u64 = used.lines().last().unwrap().trim().parse().unwrap();
            // A size of 0 means no limit.
            self.mount(&format!("remount,size={}k", kib.max(1)))
        };
        // An attempt fails if the contents grow between its two steps.
        if !(0..1_000).any(|_| shrink().is_ok()) {
            shrink().unwrap();
        }
    }

    /// Leaves room for this many files and directories, including its own.
    pub fn limit_inodes(&self, count: u64) {
        self.mount(&format!("remount,nr_inodes={count}")).unwrap();
    }

    /// Restores its original size.
    pub fn free(&self) {
        self.mount(&format!("remount,size={}", self.bytes)).unwrap();
    }

    fn mount(&self, options: &str) -> Result<String, String> {
        let arguments = ["-t", "tmpfs", "-o", options, "none"];
        run_tool(Command::new("mount").args(arguments).arg(&self.directory))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // If this fails, the mount ends with the namespace.
        let _ = run_tool(Command::new("umount").arg("--lazy").arg(&self.directory));
    }
}

/// Runs a system tool, and returns its output or its error message.
pub fn run_tool(command: &mut Command) -> Result<String, String> {
    let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match command.env("PATH", path).output() {
        Ok(output) if output.status.success() => Ok(text(&output.stdout)),
        Ok(output) => Err(text(&output.stderr)),
        Err(error) => Err(format!("cannot run {}: {error}", command.get_program().display())),
    }
}
