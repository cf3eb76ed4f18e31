//! Formats floating-point and `numeric` values.

use std::fmt::Write as _;

/// Formats a `float4` as the server does.
pub(super) fn float4(value: f32) -> String {
    format_shortest(
        value.is_nan(),
        value.is_infinite(),
        value < 0.0,
        &format!("{value:e}"),
        6,
    )
}

/// Formats a `float8` as the server does.
pub(super) fn float8(value: f64) -> String {
    format_shortest(
        value.is_nan(),
        value.is_infinite(),
        value < 0.0,
        &format!("{value:e}"),
        15,
    )
}

/// Formats a float with the fewest digits that preserve its value. Like the server, this function
/// uses scientific notation if the exponent is less than -4 or at least `max_exponent`.
///
/// The server's limit is the number of decimal digits that the type always preserves, which is 6
/// for `float4` and 15 for `float8`.
fn format_shortest(
    nan: bool,
    infinite: bool,
    negative: bool,
    scientific: &str,
    max_exponent: i32,
) -> String {
    if nan {
        return "NaN".to_owned();
    }
    if infinite {
        return if negative { "-Infinity" } else { "Infinity" }.to_owned();
    }
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_owned();
    };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if exponent < -4 || exponent >= max_exponent {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{mantissa}e{sign}{:02}", exponent.unsigned_abs());
    }
    let (sign, mantissa) = mantissa
        .strip_prefix('-')
        .map_or(("", mantissa), |rest| ("-", rest));
    let digits = mantissa.replace('.', "");
    let point = usize::try_from(exponent + 1).unwrap_or(0);
    if exponent < 0 {
        let zeros = "0".repeat(usize::try_from(-exponent - 1).unwrap_or(0));
        format!("{sign}0.{zeros}{digits}")
    } else if digits.len() <= point {
        format!("{sign}{digits}{}", "0".repeat(point - digits.len()))
    } else {
        format!("{sign}{}.{}", &digits[..point], &digits[point..])
    }
}

/// Formats a `numeric` that is in binary format. That format stores the number as digits in base
/// 10000, called groups here. The first group has the place value 10000^`weight`.
pub(super) fn numeric(bytes: &[u8]) -> Option<String> {
    let words: Vec<u16> = bytes
        .as_chunks()
        .0
        .iter()
        .map(|pair| u16::from_be_bytes(*pair))
        .collect();
    // The header has four words. `sign` also encodes the special values, and `scale` is the number
    // of decimal digits to print after the point.
    let (&[count, weight, sign, scale], groups) = words.split_first_chunk::<4>()?;
    if groups.len() != usize::from(count) || !bytes.len().is_multiple_of(2) {
        return None;
    }
    let weight = i32::from(weight.cast_signed());
    let mut text = match sign {
        0 => String::new(),
        0x4000 => "-".to_owned(),
        0xc000 => return Some("NaN".to_owned()),
        0xd000 => return Some("Infinity".to_owned()),
        0xf000 => return Some("-Infinity".to_owned()),
        _ => return None,
    };
    // The format omits leading and trailing groups that are zero.
    let group = |power: i32| {
        usize::try_from(weight - power)
            .ok()
            .and_then(|at| groups.get(at))
            .copied()
            .unwrap_or(0)
    };
    if weight < 0 {
        text.push('0');
    } else {
        text.push_str(&group(weight).to_string());
        for power in (0..weight).rev() {
            let _ = write!(text, "{:04}", group(power));
        }
    }
    let scale = usize::from(scale);
    if scale > 0 {
        text.push('.');
        let end = text.len() + scale;
        for power in 1..=i32::try_from(scale.div_ceil(4)).ok()? {
            let _ = write!(text, "{:04}", group(-power));
        }
        text.truncate(end);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_floats_like_the_server() {
        for (value, printed) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (1.0, "1"),
            (-2.5, "-2.5"),
            (0.1, "0.1"),
            (0.0001, "0.0001"),
            (0.00001, "1e-05"),
            (123_456_789.0, "123456789"),
            (100_000_000_000_000.0, "100000000000000"),
            (1e15, "1e+15"),
            (1.25e300, "1.25e+300"),
            (f64::NEG_INFINITY, "-Infinity"),
        ] {
            assert_eq!(float8(value), printed);
        }
        assert_eq!(float4(0.1), "0.1");
        assert_eq!(float4(1e6), "1e+06");
        assert_eq!(float8(f64::NAN), "NaN");
    }

    #[test]
    fn numerics_keep_their_scale() {
        let encode = |words: &[u16]| -> Vec<u8> {
            words.iter().flat_map(|word| word.to_be_bytes()).collect()
        };
        for (words, printed) in [
            (&[0, 0, 0, 0][..], "0"),
            (&[0, 0, 0, 2], "0.00"),
            (&[2, 0, 0, 2, 12, 3400], "12.34"),
            (&[2, 1, 0x4000, 0, 1, 5], "-10005"),
            (&[1, 1, 0, 0, 3], "30000"),
            (&[1, 0xffff, 0, 3, 50], "0.005"),
            (&[1, 0xfffe, 0, 6, 1200], "0.000012"),
            (&[0, 0, 0xc000, 0], "NaN"),
        ] {
            assert_eq!(numeric(&encode(words)).as_deref(), Some(printed));
        }
        assert_eq!(numeric(&encode(&[2, 0, 0, 0, 1])), None);
    }
}
