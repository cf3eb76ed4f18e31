//! Extracts the text of a PDF.
//!
//! The parser has no recursion limit. If a PDF contains a form object that refers to itself, the
//! parser overflows the stack and the process dies.

use super::ExtractError;

pub(super) fn text(content: &[u8]) -> Result<String, ExtractError> {
    pdf_extract::extract_text_from_mem(content)
        .map_err(|error| ExtractError::Malformed("PDF", error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture(name: &str) -> Vec<u8> {
        std::fs::read(format!(
            "{}/../features/content/{name}",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    }

    #[test]
    fn extracts_text() {
        let text = text(&fixture("harmless.pdf")).unwrap();
        assert!(
            text.contains("Nothing in this document harms a parser"),
            "{text}"
        );
    }

    #[test]
    fn malformed_pdf_returns_error() {
        for _ in 0..3 {
            assert!(matches!(
                text(&fixture("malformed.pdf")),
                Err(ExtractError::Malformed(..))
            ));
        }
    }

    #[test]
    #[ignore = "crashes on purpose; run by `poison_pdf_kills_process`"]
    fn parse_poison_pdf() {
        let parser = std::thread::spawn(|| text(&fixture("poison.pdf")));
        let _ = parser.join();
    }

    #[test]
    fn poison_pdf_kills_process() {
        use std::os::unix::process::ExitStatusExt;

        let child = std::process::Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "extract::pdf::tests::parse_poison_pdf",
                "--ignored",
            ])
            .output()
            .unwrap();
        assert!(child.status.signal().is_some(), "{:?}", child.status);
    }
}
