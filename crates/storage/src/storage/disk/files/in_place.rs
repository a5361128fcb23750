//! Whether what is written over written blocks stays in them.
//!
//! Where a file system copies on write instead, each overwriting takes new blocks: a segment whose reserved space was filled
//! with zeros has used it up, and a disk on which the log has its place is full. btrfs overwrites in place in a file that says
//! so before it has anything, and honours its reservation only there; the records' own checksums stand in for those of btrfs.

use std::fs::File;

use rustix::fs::IFlags;

/// `f_type` of file systems that copy on write: btrfs, unless the file says otherwise, bcachefs, ZFS and NILFS. XFS does so
/// for shared blocks only.
const COPYING: [u64; 4] = [0x9123_683e, 0xca45_1a4e, 0x2fc1_2fc1, 0x3434];

/// Asks for it, for an empty file. Others than btrfs refuse or ignore that.
pub(super) fn ask_for(empty: &File) {
    if let Ok(flags) = rustix::fs::ioctl_getflags(empty) {
        let _ = rustix::fs::ioctl_setflags(empty, flags | IFlags::NOCOW);
    }
}

/// Whether this file has it.
pub(super) fn is_overwritten(file: &File) -> bool {
    let copies = rustix::fs::fstatfs(file)
        .is_ok_and(|system| COPYING.contains(&(system.f_type as u32).into()));
    !copies || rustix::fs::ioctl_getflags(file).is_ok_and(|flags| flags.contains(IFlags::NOCOW))
}
