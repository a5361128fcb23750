//! How much memory this process may use: the least of what its cgroup and all above it allow, its own limits, and the machine.

use std::path::{Path, PathBuf};

use rustix::process::{getrlimit, Resource};

use crate::sys::descriptors;

/// The least limit, and what sets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UsableMemory {
    pub bytes: u64,
    /// As a line names it.
    pub source: &'static str,
}

/// `None` where the system says nothing of it.
pub(super) fn usable_memory() -> Option<UsableMemory> {
    let limits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    least(&|path| descriptors::read_to_string(path).ok(), limits)
}

/// Whether this limit is a `ulimit`, which counts a whole stack however little of it is used.
pub(super) fn counts_untouched_pages(usable: UsableMemory) -> bool {
    [Resource::As, Resource::Data].into_iter().any(|it| getrlimit(it).current == Some(usable.bytes))
}

/// `limits`: of the process's address space and of its data.
fn least(read: &dyn Fn(&Path) -> Option<String>, limits: [Option<u64>; 2]) -> Option<UsableMemory> {
    let [address_space, data] = limits;
    let sources = [
        (cgroup_limit(read), "its cgroup's limit"),
        (address_space, "ulimit -v"),
        (data, "ulimit -d"),
        (machine_memory(read), "the machine's memory"),
    ];
    sources
        .into_iter()
        .filter_map(|(bytes, source)| Some(UsableMemory { bytes: bytes?, source }))
        .min()
}

fn machine_memory(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// A place where cgroups can be read.
struct Mount<'a> {
    /// The cgroup that is seen at `at`.
    root: &'a Path,
    at: PathBuf,
    is_v2: bool,
}

impl<'a> Mount<'a> {
    /// From a line of `/proc/self/mountinfo`; `None` where memory is not limited there.
    fn parse(line: &'a str) -> Option<Self> {
        let (place, kind) = line.split_once(" - ")?;
        let mut place = place.split(' ').skip(3);
        let (root, at) = (place.next()?, place.next()?);
        let mut kind = kind.split(' ');
        let is_v2 = match kind.next()? {
            "cgroup2" => true,
            "cgroup" if kind.next_back()?.split(',').any(|option| option == "memory") => false,
            _ => return None,
        };
        Some(Self { root: Path::new(root), at: at.replace("\\040", " ").into(), is_v2 })
    }

    /// The least limit of `cgroup` and of those above it, as far as they are seen here.
    fn limit(&self, cgroup: &str, read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
        // In a container without a cgroup namespace the path may be the host's: then what is mounted is the container's own.
        let below = Path::new(cgroup).strip_prefix(self.root).unwrap_or(Path::new(""));
        let own = self.at.join(below);
        let number = |path: PathBuf| read(&path)?.trim().parse().ok();
        // "max" is no number, and no limit.
        let files: &[&str] =
            if self.is_v2 { &["memory.max", "memory.high"] } else { &["memory.limit_in_bytes"] };
        let seen = own.ancestors().take_while(|directory| directory.starts_with(&self.at));
        let limits = seen.flat_map(|directory| {
            files.iter().filter_map(move |file| number(directory.join(file)))
        });
        // The first version says here what those above allow that a container does not see.
        let above = read(&own.join("memory.stat")).and_then(|stat| {
            stat.lines().find_map(|line| {
                line.strip_prefix("hierarchical_memory_limit ")?.trim().parse().ok()
            })
        });
        limits.chain(above).min()
    }
}

fn cgroup_limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let (cgroups, mounts) =
        (read(Path::new("/proc/self/cgroup"))?, read(Path::new("/proc/self/mountinfo"))?);
    let mounts: Vec<Mount<'_>> = mounts.lines().filter_map(Mount::parse).collect();
    let limit = |line: &str| {
        // `4:cpu,memory:/path`, or `0::/path` for the second version.
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let is_v2 = controllers.is_empty();
        let limits_memory =
            is_v2 || controllers.split(',').any(|controller| controller == "memory");
        let mounts = mounts.iter().filter(|mount| limits_memory && mount.is_v2 == is_v2);
        mounts.filter_map(|mount| mount.limit(path, read)).min()
    };
    cgroups.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const V2_MOUNT: &str = "30 24 0:26 / /sys/fs/cgroup rw,nosuid,nodev,noexec,relatime shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    /// The least of a machine of 24 GiB with these files and no limits of the process.
    fn on(files: &[(&str, &str)]) -> (u64, &'static str) {
        let read = |path: &Path| match files.iter().find(|(name, _)| Path::new(name) == path) {
            Some((_, text)) => Some((*text).to_owned()),
            None if path == Path::new("/proc/meminfo") => {
                Some("MemTotal:       25165824 kB\nMemFree:        12345678 kB\n".into())
            }
            None => None,
        };
        let UsableMemory { bytes, source } =
            least(&read, [None; 2]).expect("the machine has memory");
        (bytes / MIB, source)
    }

    #[test]
    fn a_session_of_systemd_may_use_what_the_least_slice_above_it_may() {
        let cgroup = ("/proc/self/cgroup", "0::/user.slice/user-1000.slice/session-3.scope\n");
        let mut files = vec![
            cgroup,
            ("/proc/self/mountinfo", V2_MOUNT),
            ("/sys/fs/cgroup/user.slice/user-1000.slice/session-3.scope/memory.max", "max\n"),
            ("/sys/fs/cgroup/user.slice/user-1000.slice/memory.max", "1073741824\n"),
            ("/sys/fs/cgroup/user.slice/memory.max", "max\n"),
        ];
        assert_eq!(on(&files), (1024, "its cgroup's limit"));
        files.push(("/sys/fs/cgroup/user.slice/memory.high", "524288000\n"));
        assert_eq!(on(&files), (500, "its cgroup's limit"));
        files.truncate(3);
        assert_eq!(on(&files), (24 << 10, "the machine's memory"));
    }

    #[test]
    fn a_container_with_a_cgroup_namespace_finds_its_limit_at_the_mount() {
        let files = [
            ("/proc/self/cgroup", "0::/\n"),
            ("/proc/self/mountinfo", V2_MOUNT),
            ("/sys/fs/cgroup/memory.max", "524288000\n"),
        ];
        assert_eq!(on(&files), (500, "its cgroup's limit"));
    }

    #[test]
    fn a_container_of_the_first_version_sees_its_own_cgroup_and_what_its_pod_may_use() {
        let files = [
            ("/proc/self/cgroup", "11:cpu,cpuacct:/kubepods/pod1/c1\n4:memory:/kubepods/pod1/c1\n1:name=systemd:/x\n"),
            (
                "/proc/self/mountinfo",
                "900 880 0:29 /kubepods/pod1/c1 /sys/fs/cgroup/cpu,cpuacct ro,nosuid master:11 - cgroup cgroup rw,cpu,cpuacct\n\
                 901 880 0:33 /kubepods/pod1/c1 /sys/fs/cgroup/memory ro,nosuid master:15 - cgroup cgroup rw,memory\n",
            ),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "cache 0\nhierarchical_memory_limit 524288000\ntotal_cache 0\n"),
        ];
        assert_eq!(on(&files), (500, "its cgroup's limit"));
        assert_eq!(on(&files[..3]), (1024, "its cgroup's limit"));
    }

    #[test]
    fn where_both_versions_are_mounted_memory_is_limited_in_the_first() {
        let mounts = "36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n\
                      42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw\n";
        let mut files = vec![
            ("/proc/self/cgroup", "4:memory:/shard/p1\n1:cpu:/\n0::/\n"),
            ("/proc/self/mountinfo", mounts),
            ("/sys/fs/cgroup/memory/shard/p1/memory.limit_in_bytes", "9223372036854771712\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        assert_eq!(on(&files), (24 << 10, "the machine's memory"), "that number means none");
        files.push(("/sys/fs/cgroup/memory/shard/memory.limit_in_bytes", "524288000\n"));
        assert_eq!(on(&files), (500, "its cgroup's limit"));
    }

    #[test]
    fn the_limits_of_the_process_count_too() {
        let read = |path: &Path| {
            (path == Path::new("/proc/meminfo")).then(|| "MemTotal: 1024000 kB\n".to_owned())
        };
        let least = |limits| least(&read, limits).map(|usable| (usable.bytes, usable.source));
        assert_eq!(least([None, None]), Some((1_024_000 << 10, "the machine's memory")));
        assert_eq!(least([Some(900 * MIB), Some(400 * MIB)]), Some((400 * MIB, "ulimit -d")));
        assert_eq!(least([Some(300 * MIB), Some(400 * MIB)]), Some((300 * MIB, "ulimit -v")));
        assert!(usable_memory().is_some(), "this machine says it");
    }
}
