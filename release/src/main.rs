//! The program behind `make release`, `make publish`, `make install` and `make images`.

use anyhow::Result;
use clap::Parser;
use release::dist::Dist;
use release::image_archives::{Images, write_images};
use release::install::Install;
use release::publish::{Publish, test_programs};

#[derive(Debug, Parser)]
enum Task {
    Write(Dist),
    // Its group of arguments would have the same name as that of `publish`.
    #[group(skip)]
    Publish {
        #[command(flatten)]
        publish: Publish,
        /// Test the programs first, and push nothing if a test fails.
        #[arg(long)]
        check: bool,
    },
    Install(Install),
    Images(Images),
}

fn main() -> Result<()> {
    let task = Task::parse();
    provision::progress::start();
    match task {
        Task::Write(dist) => dist.write(&dist.compile()?).map(drop),
        Task::Publish { publish, check } => publish.run(|| {
            let programs = publish.dist.compile()?;
            if check {
                test_programs(&publish.dist)?;
            }
            Ok(programs)
        }),
        Task::Install(install) => install.run(),
        Task::Images(images) => write_images(&images).map(drop),
    }
}
