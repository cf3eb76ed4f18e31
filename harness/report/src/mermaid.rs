//! Writes a sequence diagram for Mermaid.

use std::fmt::Write as _;

use rehearsal_verdict::{Diagram, EventKind};

/// Returns the source of `diagram`.
pub(crate) fn source(diagram: &Diagram) -> String {
    let mut text = "sequenceDiagram\n".to_owned();
    for (index, name) in diagram.participants.iter().enumerate() {
        let _ = writeln!(text, "    participant p{index} as {}", escape(name));
    }
    for event in &diagram.events {
        let from = event.from;
        let to = event.to;
        let label = escape(&event.text);
        let row = match event.kind {
            EventKind::Call | EventKind::MarkedCall => format!("p{from}->>p{to}: {label}"),
            EventKind::Fault | EventKind::Note => format!("Note over p{from}: {label}"),
        };
        let _ = match event.kind {
            // A translucent background is readable in the light and the dark theme.
            EventKind::MarkedCall | EventKind::Fault => {
                writeln!(text, "    rect rgba(255, 0, 0, 0.15)\n    {row}\n    end")
            }
            EventKind::Call | EventKind::Note => writeln!(text, "    {row}"),
        };
    }
    text
}

/// Replaces the characters that could end a Mermaid statement or its code block with entity codes.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if character.is_alphanumeric() || " _-./(),".contains(character) {
            escaped.push(character);
        } else {
            let _ = write!(escaped, "#{};", u32::from(character));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use rehearsal_verdict::DiagramEvent;

    use super::*;

    #[test]
    fn text_cannot_end_a_mermaid_statement() {
        let event = |kind, to, text: &str| DiagramEvent {
            kind,
            from: 0,
            to,
            text: text.to_owned(),
        };
        let diagram = Diagram {
            participants: vec!["worker".to_owned(), "redis".to_owned()],
            events: vec![
                event(EventKind::Call, 1, "SET a; `b`\n"),
                event(EventKind::Fault, 0, "killed"),
            ],
        };
        let expected = [
            "sequenceDiagram",
            "participant p0 as worker",
            "participant p1 as redis",
            "p0->>p1: SET a#59; #96;b#96;#10;",
            "rect rgba(255, 0, 0, 0.15)",
            "Note over p0: killed",
            "end",
        ];
        let text = source(&diagram);
        assert_eq!(text.lines().map(str::trim).collect::<Vec<_>>(), expected);
    }
}
