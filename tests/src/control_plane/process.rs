//! Programs that tests start, slow down and stop.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A program that is killed when this value is dropped, or when the test process ends.
pub struct Process {
    shell: Child,
    /// File with the process id.
    pid: PathBuf,
}

impl Process {
    /// Starts a program whose output is written to the file `log`.
    ///
    /// # Panics
    /// The program or the file cannot be opened.
    pub fn start(program: &Path, args: &[String], log: &Path) -> Self {
        Self::start_with(program, args, &[], log)
    }

    /// Starts a program with additional environment variables.
    ///
    /// # Panics
    /// The program or the file cannot be opened.
    pub fn start_with(
        program: &Path,
        args: &[String],
        environment: &[(String, String)],
        log: &Path,
    ) -> Self {
        let (log, pid) = (
            std::fs::File::create(log).expect("a log"),
            log.with_extension("pid"),
        );
        // The program runs until the shell's input ends.
        let script = "exec 3<&0; file=$1; shift; \"$@\" 3<&- </dev/null & pid=$!; echo $pid \
                      >$file; cat <&3 >/dev/null; kill -9 $pid; wait $pid 2>/dev/null";
        let shell = Command::new("sh")
            .args(["-c", script, "sh"])
            .arg(&pid)
            .arg(program)
            .args(args)
            .envs(environment.iter().cloned())
            // Ctrl-C ends this process first, then the shell ends the program.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn()
            .unwrap_or_else(|e| panic!("starting {}: {e}", program.display()));
        Self { shell, pid }
    }

    /// Returns the process id; `None` until the program has started.
    pub fn id(&self) -> Option<u32> {
        std::fs::read_to_string(&self.pid).ok()?.trim().parse().ok()
    }

    /// Returns whether the program has ended by itself.
    pub fn has_ended(&self) -> bool {
        self.id().is_some() && self.state().is_none_or(|state| state == 'Z')
    }

    /// Returns the state of the process as `ps` shows it; `None` if the process does not exist.
    fn state(&self) -> Option<char> {
        let text = std::fs::read_to_string(format!("/proc/{}/stat", self.id()?)).ok()?;
        // The name of the program is in parentheses and may contain any character.
        text.rsplit_once(") ")?.1.chars().next()
    }

    /// Stops the process until the returned value is dropped. Returns when it has stopped.
    pub(super) fn freeze(&self) -> Slow {
        let frozen = self.signalled("kill -STOP $pid; cat >/dev/null");
        while self.state() != Some('T') {
            assert!(!self.has_ended(), "the process has ended");
            std::thread::yield_now();
        }
        frozen
    }

    /// Lets the process run a fifth of the time until the returned value is dropped.
    pub(super) fn slow(&self) -> Slow {
        self.signalled(
            "(while kill -STOP $pid; do sleep 0.08; kill -CONT $pid; sleep 0.02; done) \
                        & loop=$!; cat >/dev/null; kill $loop",
        )
    }

    fn signalled(&self, how: &str) -> Slow {
        let script = format!("pid=$(cat $1); {how}; kill -CONT $pid");
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &script, "sh"])
            .arg(&self.pid)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Slow(shell.spawn().expect("starts"))
    }
}

fn end(shell: &mut Child) {
    drop(shell.stdin.take());
    drop(shell.wait());
}

impl Drop for Process {
    fn drop(&mut self) {
        end(&mut self.shell);
    }
}

/// Keeps a process slow or stopped until dropped.
pub struct Slow(Child);

impl Drop for Slow {
    fn drop(&mut self) {
        end(&mut self.0);
    }
}
