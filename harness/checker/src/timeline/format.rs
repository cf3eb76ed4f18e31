//! Formats timeline lines for a terminal. The columns are the sequence number, the time, the actor
//! (such as a process), the messages and the description.

use rehearsal_core::ids::MessageName;

use super::{Importance, Line, LineKind};

/// The way in which a line is highlighted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Highlight {
    /// A line that is evidence for a violation or finding.
    Cited,
    /// A crash, a fault, an outage or an `Ambiguous` event.
    Critical,
    /// A scenario step.
    Step,
    /// An event in which a message makes progress, such as a delivery.
    Notable,
    /// A call or a low-level event.
    Dim,
}

/// The maximum width of the actor and message columns. Longer values overflow the column.
const MAX_COLUMN_WIDTH: usize = 18;

/// Formats lines as aligned columns. Lines that are evidence for a failure start with `▶`. Other
/// lines start with `!` if their importance is `Critical`.
pub fn format_lines(
    lines: &[&Line],
    is_cited: impl Fn(u64) -> bool,
    paint: impl Fn(Highlight, &str) -> String,
) -> Vec<String> {
    let column_width = |width_of: &dyn Fn(&Line) -> usize| {
        let widths = lines
            .iter()
            .map(|line| width_of(line).min(MAX_COLUMN_WIDTH));
        widths.max().unwrap_or_default()
    };
    let seq_width = lines.last().map_or(1, |line| line.seq.to_string().len());
    let actor_width = column_width(&|line| line.actor.chars().count());
    let messages_width = column_width(&|line| format_messages(line).chars().count());
    let mut output = Vec::with_capacity(lines.len());
    for line in lines {
        let cited = is_cited(line.seq);
        let marker = match line.importance {
            _ if cited => "▶",
            Importance::Critical => "!",
            _ => " ",
        };
        let text = format!(
            "{marker} {:>seq_width$}  {:>8}  {:<actor_width$}  {:<messages_width$}  {}",
            line.seq,
            format_seconds(line.at_us),
            line.actor,
            format_messages(line),
            line.text
        );
        let highlight = match line.importance {
            _ if cited => Highlight::Cited,
            Importance::Critical => Highlight::Critical,
            _ if line.kind == LineKind::Step => Highlight::Step,
            Importance::Notable => Highlight::Notable,
            Importance::Normal | Importance::Noise => Highlight::Dim,
        };
        output.push(paint(highlight, text.trim_end()));
    }
    output
}

fn format_messages(line: &Line) -> String {
    const MAX_NAMES: usize = 3;
    let names: Vec<&str> = line.messages.iter().map(MessageName::as_str).collect();
    if names.len() <= MAX_NAMES {
        return names.join(",");
    }
    let (shown, hidden) = names.split_at(MAX_NAMES - 1);
    format!("{},+{}", shown.join(","), hidden.len())
}

fn format_seconds(at_us: u64) -> String {
    let millis = at_us / 1_000;
    format!("{}.{:03} s", millis / 1_000, millis % 1_000)
}
