# docker build -f Containerfile -t grampus .
# BASE needs Python 3.11 or newer with venv, and a glibc that is at least as new as that of RUST.
ARG BASE=python:3.12-slim-bookworm
ARG RUST=rust:1-slim-bookworm

FROM ${RUST} AS wheels
RUN apt-get update && apt-get install -y --no-install-recommends python3-pip
WORKDIR /source
COPY raft raft
RUN python3 -m pip wheel --no-deps -w /wheels ./raft
COPY pyproject.toml *.md LICENSE ./
# The wheel includes the manual, and the files that it links to.
COPY docs docs
COPY deploy deploy
COPY examples examples
COPY src src
RUN python3 -m pip wheel --no-deps -w /wheels .

FROM ${BASE}
# For example: workbench,serving
ARG EXTRAS=""
# Git installs packages from repositories, and LightGBM needs libgomp.
RUN if command -v apt-get; then apt-get update \
    && apt-get install -y --no-install-recommends git libgomp1 && rm -rf /var/lib/apt/lists; fi
COPY --from=wheels /wheels /wheels
RUN python3 -m venv /opt/grampus \
    && /opt/grampus/bin/pip install --no-cache-dir /wheels/grampus_raft-*.whl \
        "$(echo /wheels/grampus-*.whl)${EXTRAS:+[$EXTRAS]}" \
    && echo 'grampus:x:10001:10001::/home/grampus:/bin/sh' >> /etc/passwd \
    && install -d -o 10001 -g 10001 /data /home/grampus
ENV PATH=/opt/grampus/bin:$PATH HOME=/home/grampus GRAMPUS_DATA=/data/node
USER 10001:10001
WORKDIR /home/grampus
EXPOSE 8470 8471 8472 8478 8479
ENTRYPOINT ["grampus"]
CMD ["up", "--listen", "0.0.0.0:8470"]
