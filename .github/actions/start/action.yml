name: Start Odradek
description: Install Odradek, start Kafka-compatible brokers and a schema registry, and export their addresses.

inputs:
  nodes:
    description: The number of brokers.
    default: "1"
  port:
    description: The port of the first broker; further nodes use the next ports. 0 is any free port.
    default: "9092"
  registry-port:
    description: The port of the schema registry. 0 is any free port.
    default: "0"
  topics:
    description: Topics to create, as NAME:PARTITIONS:REPLICAS, separated by commas or lines.
    default: ""
  init:
    description: A file with topics, schemas and records, as for `odradek dev --init`.
    default: ""
  config:
    description: Settings of the brokers, one NAME=VALUE on each line. If you deploy on Odradek, give emulate.kafka=false.
    default: ""
  package:
    description: The requirement to install, with the extra `console`. The default is the source that this action is part of.
    default: ""

outputs:
  bootstrap-servers:
    description: The addresses of the brokers, also in KAFKA_BOOTSTRAP_SERVERS.
    value: ${{ steps.start.outputs.bootstrap-servers }}
  schema-registry-url:
    description: The URL of the schema registry, also in SCHEMA_REGISTRY_URL.
    value: ${{ steps.start.outputs.schema-registry-url }}
  log-file:
    description: The file with the servers' warnings, such as that a group has skipped records. Print it after the tests.
    value: ${{ steps.start.outputs.log-file }}
  pid:
    description: The process that stops everything on SIGTERM. The runner ends it with the job.
    value: ${{ steps.start.outputs.pid }}

runs:
  using: composite
  steps:
    # uv's Pythons run from any directory and with an old glibc.  Those of setup-python fail in a job's container.
    - id: uv
      uses: astral-sh/setup-uv@v10.0.1 # This action has no tags for major versions.
      with:
        enable-cache: false
        ignore-empty-workdir: true
    - id: start
      shell: bash
      run: bash "$GITHUB_ACTION_PATH/install.sh"
      env:
        UV: ${{ steps.uv.outputs.uv-path }}
        PYTHON: "3.14" # lz4 has no wheel for 3.15.
        INPUT_NODES: ${{ inputs.nodes }}
        INPUT_PORT: ${{ inputs.port }}
        INPUT_REGISTRY_PORT: ${{ inputs.registry-port }}
        INPUT_TOPICS: ${{ inputs.topics }}
        INPUT_INIT: ${{ inputs.init }}
        INPUT_CONFIG: ${{ inputs.config }}
        INPUT_PACKAGE: ${{ inputs.package }}
