//! How results are shown: blocks for the terminal and the web pages, words for numbers and times, masked credentials,
//! and exit codes.

pub mod exit_code;
pub mod mask;
pub mod view;
pub mod words;
