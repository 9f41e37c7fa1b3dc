# Writes the images of the services to target/images, as `make image-archives` does without Docker:
#
#   docker build --file release/Dockerfile --output target/images .
FROM rust:1.95-bookworm AS build
# aws-lc is built from C sources.
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends cmake && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
ARG REGISTRY=localhost/dapr
# The commit that the services report.
ARG DAPRCP_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    cargo run --release --locked --package release -- images --registry "$REGISTRY" --folder /images

FROM scratch
COPY --from=build /images/ /
