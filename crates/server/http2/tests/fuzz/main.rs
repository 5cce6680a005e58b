//! A few thousand mutated inputs, always the same ones. `cargo xtask fuzz` searches further.

mod targets;

use fastrand::Rng;

/// Prints an input if the check of it panics.
struct PrintOnPanic<'a>(&'a [u8]);

impl Drop for PrintOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the input was b\"{}\"", self.0.escape_ascii());
        }
    }
}

fn check(count: usize, target: fn(&[u8]), seeds: &[Vec<u8>]) {
    let mut random = Rng::with_seed(9113);
    for number in 0..count {
        let mut input = seeds[number % seeds.len()].clone();
        if number >= seeds.len() {
            for _ in 0..random.usize(1..6) {
                mutate(&mut random, &mut input, seeds);
            }
        }
        let _print = PrintOnPanic(&input);
        target(&input);
    }
}

fn mutate(random: &mut Rng, input: &mut Vec<u8>, seeds: &[Vec<u8>]) {
    let at = random.usize(..=input.len());
    let until = (at + random.usize(..20)).min(input.len());
    match random.u32(..6) {
        0 => input.truncate(at),
        1 => drop(input.drain(at..until)),
        2 => input.extend_from_within(at..until),
        3 => {
            let other = &seeds[random.usize(..seeds.len())];
            input.truncate(at);
            input.extend_from_slice(&other[random.usize(..other.len())..]);
        }
        4 => input.insert(at, random.u8(..)),
        _ if at < input.len() => input[at] ^= 1 << random.u32(..8),
        _ => input.push(random.u8(..)),
    }
}

#[test]
fn valid_requests_get_their_responses() {
    let responses: Vec<_> =
        targets::connection_seeds().iter().map(|seed| targets::responses(seed)).collect();
    assert_eq!(responses, [Ok(3), Ok(3), Ok(10)]);
}

#[test]
fn any_input_of_a_connection_is_handled() {
    check(5_000, targets::connection, &targets::connection_seeds());
}

#[test]
fn any_header_block_is_handled() {
    check(30_000, targets::hpack, &targets::hpack_seeds());
}

#[test]
fn any_grpc_body_is_handled() {
    check(30_000, targets::grpc, &targets::grpc_seeds());
}
