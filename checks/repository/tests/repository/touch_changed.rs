//! `e2e/touch-changed` makes cargo notice the changes that leave a file with an old time.

use std::process::Command;

use crate::root;

#[test]
fn only_files_that_cargo_would_wrongly_take_for_compiled_get_a_new_time() {
    let folder = tempfile::tempdir().expect("a folder");
    for (change, touched) in [
        ("git init -q one; cd one; echo 1 | tee a 'b  c' >d; git add .", ""),
        ("cd one", ""),
        ("cd one; echo 2 >'b  c'; rm d", "./b  c\n"),
        ("cp -a one two; cd two", "./a\n./b  c\n"),
        ("cd one", "./a\n./b  c\n"),
    ] {
        let script = format!(r#"{change}; touch -d @0 ./*; "$0" ../list; find ./* -newermt @1"#);
        let mut bash = Command::new("bash");
        let ended = bash.args(["-ec", &script]).arg(root().join("e2e/touch-changed")).current_dir(&folder).output();
        let ended = ended.expect("there is bash");
        assert!(ended.status.success(), "{ended:?}");
        assert_eq!(String::from_utf8_lossy(&ended.stdout), touched, "{change}");
    }
}
