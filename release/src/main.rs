//! The program behind `make release`, `make publish` and `make images`.

use anyhow::Result;
use clap::Parser;
use release::dist::Dist;
use release::image_archives::{Images, write_images};
use release::publish::Publish;

#[derive(Debug, Parser)]
enum Task {
    Write(Dist),
    Publish(Publish),
    Images(Images),
}

fn main() -> Result<()> {
    let task = Task::parse();
    provision::progress::start();
    match task {
        Task::Write(dist) => dist.write(&dist.compile()?).map(drop),
        Task::Publish(publish) => publish.run(|| publish.dist.compile()),
        Task::Images(images) => write_images(&images).map(drop),
    }
}
