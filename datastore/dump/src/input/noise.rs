//! Lines that get into a file with the output of a command, and are no part of a document.

use memchr::memmem;

/// The starts of what kubectl prints if it could not get objects.
const ERRORS: [&str; 6] = [
    "error: ",
    "Error: ",
    "Error from server",
    "Unable to connect to the server",
    "The connection to the server",
    "Unexpected error when reading response body",
];

/// The starts of other messages, of echoed commands, of fences of Markdown, and of comments on JSON.
const REMARKS: [&str; 13] = [
    "Warning: ",
    "warning: ",
    "WARNING: ",
    "No resources found",
    "Flag --",
    "Cluster info dumped to ",
    "Defaulted container ",
    "kubectl ",
    "+ kubectl ",
    "\u{276f}",
    "\u{279c}",
    FENCE,
    "// ",
];

/// The starts of what ssh and kubectl print when a session has ended, whether its output is whole
/// or not.
const SESSION_ENDS: [&str; 12] = [
    "Connection to ",
    "Shared connection to ",
    "Connection closed by ",
    "Connection reset by ",
    "Read from remote host ",
    "Received disconnect from ",
    "Disconnected from ",
    "Timeout, server ",
    "client_loop: ",
    "packet_write_wait: ",
    "command terminated with exit code ",
    "Session ended, resume using ",
];

/// The start of a fence of Markdown.
pub(super) const FENCE: &str = "```";

/// A line that is no part of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Noise {
    /// A warning, a line of a log, or a prompt.
    Remark,
    /// An error of kubectl, in whose place objects are missing.
    Error,
    /// The end of a session of ssh or kubectl, which may have cut off the text before it.
    SessionEnd,
}

impl Noise {
    /// Recognises the start of a line.
    pub fn recognise(line: &[u8]) -> Option<Self> {
        if matches!(
            line.first(),
            None | Some(b' ' | b'\t' | b'{' | b'"' | b'-' | b'#')
        ) {
            return None;
        }
        let is_any = |starts: &[&str]| starts.iter().any(|s| line.starts_with(s.as_bytes()));
        if is_any(&ERRORS) {
            return Some(Self::Error);
        }
        if is_any(&SESSION_ENDS) || is_pod_deleted(line) {
            return Some(Self::SessionEnd);
        }
        (is_any(&REMARKS) || is_klog(line) || is_prompt(line)).then_some(Self::Remark)
    }
}

/// Returns whether a line is what `kubectl run --rm` prints last.
fn is_pod_deleted(line: &[u8]) -> bool {
    line.starts_with(b"pod \"") && memmem::find(line, b"\" deleted").is_some()
}

/// Returns whether the last line of an object contains the end of a session, which has then come
/// in the middle of that line.
pub(crate) fn is_interrupted(object: &str) -> bool {
    let last = object.trim_end().lines().next_back().unwrap_or_default();
    SESSION_ENDS.iter().any(|start| last.contains(start))
        || (last.contains("pod \"") && last.contains("\" deleted"))
}

/// Returns whether a text has no trace of an object, such as the sentences around a fence.
pub(super) fn is_prose(text: &str) -> bool {
    let is_trace = |line: &str| {
        let is_field = |name| line.starts_with(name);
        line.starts_with([' ', '\t']) && !line.trim().is_empty()
            || line.contains("apiVersion")
            || ["kind:", "metadata:", "spec:", "status:"]
                .into_iter()
                .any(is_field)
    };
    !text.lines().any(is_trace)
}

/// Returns whether a line of noise ends with objects, as when a prompt has no line break after it.
/// A line of kubectl's log only repeats a response.
pub(super) fn hides_objects(line: &str) -> bool {
    line.ends_with(['}', ']']) && line.contains("\"metadata\"") && !is_klog(line.as_bytes())
}

/// Returns whether a line starts like `W0302 12:00:00.000000`.
fn is_klog(line: &[u8]) -> bool {
    matches!(line, [b'I' | b'W' | b'E', a, b, c, d, b' ', e, f, b':', ..]
        if [a, b, c, d, e, f].into_iter().all(u8::is_ascii_digit))
}

/// Returns whether a line starts like `$ `, `me@host:~$ `, `[me@host ~]# ` or `PS C:\> `.
fn is_prompt(line: &[u8]) -> bool {
    let is_end = |at: &usize| {
        matches!(line[*at], b'$' | b'#' | b'%' | b'>')
            && line.get(at + 1).is_none_or(u8::is_ascii_whitespace)
    };
    let Some(end) = (0..line.len().min(200)).find(is_end) else {
        return false;
    };
    let before = &line[..end];
    let is_data = before.iter().any(|byte| b"\"'{".contains(byte))
        || before.windows(2).any(|two| two == b": ");
    !is_data
        && (before.is_empty()
            || before.contains(&b'@')
            || before.starts_with(b"PS ")
            || before.starts_with(b"bash-"))
}

/// If a line starts a log in the output of `kubectl cluster-info dump`, returns what ends the log.
pub(super) fn end_of_log(line: &[u8]) -> Option<Vec<u8>> {
    let container = line.strip_prefix(b"==== START logs for ")?;
    Some([b"==== END logs for ", container.trim_ascii_end()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_prompts_are_noise_but_data_is_not() {
        for line in [
            "Warning: v1 Endpoints is deprecated\n",
            "E0302 12:00:00.123456   17 memcache.go:287] couldn't get resource list\n",
            "$ kubectl get pods -o json\n",
            "alice@bastion:~/case$ kubectl get pods\n",
            "[root@master ~]# \n",
            "alice@mac case %",
            "PS C:\\Users\\alice> kubectl get pods\r\n",
        ] {
            assert_eq!(
                Noise::recognise(line.as_bytes()),
                Some(Noise::Remark),
                "{line}"
            );
        }
        assert_eq!(Noise::recognise(b"error: EOF"), Some(Noise::Error));
        for line in [
            "owner: alice@example.org # the team\n",
            "[{\"a\": \"alice@host$ ls\"}]",
            "[\"alice@host$ ls\"]",
            "  Warning: a key\n",
            "note: >\n",
            "%YAML 1.2\n",
            "warnings:\n",
        ] {
            assert_eq!(Noise::recognise(line.as_bytes()), None, "{line}");
        }
    }
}
