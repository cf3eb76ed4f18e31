//! Formats timeline lines for a terminal: sequence number, time, actor, messages and description.

use rehearsal_core::ids::MessageName;

use super::{Line, LineKind, Weight};

/// The way in which a line is highlighted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A line that a violation or finding cites.
    Cited,
    /// A crash, a fault, an outage or an ambiguous observation.
    Grave,
    /// A scenario step.
    Step,
    /// The progress of a message.
    Notable,
    /// A call or a low-level event.
    Dim,
}

/// The maximum width to which the actor and message columns are padded.
const WIDEST: usize = 18;

/// Formats lines as aligned columns. Cited lines start with `▶`, and other critical lines with `!`.
pub fn printed(
    lines: &[&Line],
    is_cited: impl Fn(u64) -> bool,
    paint: impl Fn(Mark, &str) -> String,
) -> Vec<String> {
    let widest = |of: &dyn Fn(&Line) -> usize| {
        let widths = lines.iter().map(|line| of(line).min(WIDEST));
        widths.max().unwrap_or_default()
    };
    let seq_width = lines.last().map_or(1, |line| line.seq.to_string().len());
    let actor_width = widest(&|line| line.who.chars().count());
    let messages_width = widest(&|line| about(line).chars().count());
    let mut printed = Vec::with_capacity(lines.len());
    for line in lines {
        let cited = is_cited(line.seq);
        let sign = match line.weight {
            _ if cited => "▶",
            Weight::Grave => "!",
            _ => " ",
        };
        let text = format!(
            "{sign} {:>seq_width$}  {:>8}  {:<actor_width$}  {:<messages_width$}  {}",
            line.seq,
            seconds(line.at_us),
            line.who,
            about(line),
            line.what
        );
        let mark = match line.weight {
            _ if cited => Mark::Cited,
            Weight::Grave => Mark::Grave,
            _ if line.kind == LineKind::Step => Mark::Step,
            Weight::Notable => Mark::Notable,
            Weight::Plain | Weight::Noise => Mark::Dim,
        };
        printed.push(paint(mark, text.trim_end()));
    }
    printed
}

fn about(line: &Line) -> String {
    const MOST: usize = 3;
    let names: Vec<&str> = line.messages.iter().map(MessageName::as_str).collect();
    match names.len() {
        0..=MOST => names.join(","),
        more => format!("{},+{}", names[..MOST - 1].join(","), more - MOST + 1),
    }
}

fn seconds(at_us: u64) -> String {
    let millis = at_us / 1_000;
    format!("{}.{:03} s", millis / 1_000, millis % 1_000)
}
