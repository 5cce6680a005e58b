//! The state machine of the servers: keys with values. It remembers the results of commands, so a
//! repeated command is applied only once (§8 of the paper, thesis §6.3).

use std::collections::{BTreeMap, BTreeSet};

/// A command in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    /// Equal for a command and its repetitions.
    pub(crate) token: u64,
    /// The client's request. `None` for commands that were in the log at the beginning.
    pub(crate) request: Option<u64>,
    pub(crate) operation: Operation,
}

/// The effect of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Write { key: String, value: String },
    Increment { key: String },
}

/// The state of a server after the entries that it has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Machine {
    /// The last applied entry.
    pub(crate) applied: u64,
    pub(crate) data: BTreeMap<String, String>,
    results: BTreeMap<u64, String>,
    /// For the checks: the client's requests that it has applied.
    requests: BTreeSet<u64>,
}

impl Machine {
    pub(crate) fn has_applied(&self, request: u64) -> bool {
        self.requests.contains(&request)
    }

    /// Applies the next entry. Returns the value after its command; `None` if it contains none.
    pub(crate) fn apply(&mut self, index: u64, command: Option<&Command>) -> Option<String> {
        self.applied = index;
        let command = command?;
        self.requests.extend(command.request);
        if let Some(result) = self.results.get(&command.token) {
            return Some(result.clone());
        }
        let (key, result) = match &command.operation {
            Operation::Write { key, value } => (key, value.clone()),
            Operation::Increment { key } => {
                let before = self.data.get(key).and_then(|value| value.parse::<i64>().ok());
                (key, before.unwrap_or_default().saturating_add(1).to_string())
            }
        };
        self.data.insert(key.clone(), result.clone());
        self.results.insert(command.token, result.clone());
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::{Command, Machine, Operation};

    #[test]
    fn a_repeated_command_is_applied_once() {
        let mut machine = Machine::default();
        let operation = Operation::Increment { key: "x".to_owned() };
        let command = |token| Command { token, request: None, operation: operation.clone() };
        assert_eq!(machine.apply(1, Some(&command(1))).unwrap(), "1");
        assert_eq!(machine.apply(2, Some(&command(1))).unwrap(), "1");
        assert_eq!(machine.apply(3, Some(&command(2))).unwrap(), "2");
        assert_eq!(machine.apply(4, None), None);
        assert_eq!(machine.applied, 4);
    }
}
