//! The calls that differ between Linux and other Unix systems, such as macOS: finding the processes of a command.

use rustix::process::Pid;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use {portable::*, std::env::current_exe as own_program};

pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Pid,
}

#[cfg(target_os = "linux")]
mod linux {
    use super::Process;
    use rustix::process::{Pid, getpid, set_child_subreaper};
    use std::io;
    use std::path::PathBuf;

    /// Makes this program the parent of its descendants whose own parent ends (`PR_SET_CHILD_SUBREAPER`
    /// in prctl(2)). Returns whether the system can do that.
    pub(crate) fn adopt_orphans() -> io::Result<bool> {
        set_child_subreaper(Some(getpid()))?;
        Ok(true)
    }

    /// The file of this program, even if an upgrade has replaced it. A process that is started from it has another name,
    /// so `killall driftless` spares it.
    pub(crate) fn own_program() -> io::Result<PathBuf> {
        let link = PathBuf::from("/proc/self/exe");
        if link.exists() { Ok(link) } else { std::env::current_exe() }
    }

    /// All processes. Without `/proc` there are none.
    pub(crate) fn processes() -> Vec<Process> {
        let read = |entry: io::Result<std::fs::DirEntry>| {
            let entry = entry.ok()?;
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            // `PID (NAME) STATE PARENT …`, where the name can be any bytes: proc_pid_stat(5).
            let stat = std::fs::read(entry.path().join("stat")).ok()?;
            let stat = String::from_utf8_lossy(&stat);
            let parent = stat.rsplit_once(") ")?.1.split(' ').nth(1)?;
            Some(Process { pid, parent: Pid::from_raw(parent.parse().ok()?)? })
        };
        std::fs::read_dir("/proc").into_iter().flatten().filter_map(read).collect()
    }
}

#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use super::Process;
    use rustix::process::Pid;
    use std::io;
    use std::process::{Command, Stdio};

    /// Orphans become children of the first process, and are not found any more.
    #[expect(clippy::unnecessary_wraps, reason = "the call of Linux can fail")]
    pub(crate) fn adopt_orphans() -> io::Result<bool> {
        Ok(false)
    }

    /// All processes, as `ps` lists them with the options of POSIX. Without `ps` there are none.
    pub(crate) fn processes() -> Vec<Process> {
        let mut ps = Command::new("ps");
        ps.args(["-A", "-o", "pid=", "-o", "ppid="]).stdin(Stdio::null()).stdout(Stdio::piped());
        let Ok(ps) = ps.spawn() else { return Vec::new() };
        let own = Pid::from_child(&ps);
        let Ok(output) = ps.wait_with_output() else { return Vec::new() };
        let read = |line: &str| {
            let mut pids = line.split_whitespace().map(|word| Pid::from_raw(word.parse().ok()?));
            Some(Process { pid: pids.next()??, parent: pids.next()?? })
        };
        let listed = String::from_utf8_lossy(&output.stdout);
        listed.lines().filter_map(read).filter(|process| process.pid != own).collect()
    }

    #[test]
    fn a_child_is_listed_with_its_parent() {
        if Command::new("ps").output().is_err() {
            return driftless_harness::report_skipped("install ps");
        }
        assert!(!adopt_orphans().unwrap());
        let child = driftless_harness::Process::spawn(Command::new("sleep").arg("60"));
        let listed = processes().into_iter().find(|it| Pid::as_raw(Some(it.pid)) == child.pid());
        assert_eq!(listed.unwrap().parent, rustix::process::getpid());
    }
}
