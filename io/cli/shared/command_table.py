"""The table of the subcommands of `odradek`. Each heading of `odradek --help` is one folder of `cli/`."""

COMMANDS_BY_TASK = {
    "Start and test": {
        "serve": ("odradek.io.cli.start.serve", "run a broker"),
        "dev": ("odradek.io.cli.start.dev", "run a broker, the schema registry and the console on this machine"),
        "run": ("odradek.io.cli.start.run", "run a command, such as a test suite, with a broker of its own"),
        "fault": ("odradek.io.cli.start.fault", "inject faults into a broker, for tests"),
        "harness": ("odradek.io.cli.start.harness", "run brokers for the test libraries of JUnit, Go and Node"),
    },
    "Read and write records": {
        "produce": ("odradek.io.cli.records.produce", "write records"),
        "consume": ("odradek.io.cli.records.consume", "read records"),
        "sql": ("odradek.io.cli.records.sql", "query topics with SQL"),
        "export": ("odradek.io.cli.records.export", "write a topic into Parquet files"),
        "erase": ("odradek.io.cli.records.erase", "erase single records from a cluster or a backup, and confirm it"),
    },
    "Manage topics and applications": {
        "topic": ("odradek.io.cli.manage.topic", "create, list, describe, alter and delete topics"),
        "group": ("odradek.io.cli.manage.group", "list, describe, explain, alter, reset and delete consumer groups"),
        "txn": ("odradek.io.cli.manage.txn", "list, describe and abort transactions, and find those that hang"),
        "schema": ("odradek.io.cli.manage.schema", "list, show, register and check schemas"),
        "apply": ("odradek.io.cli.manage.apply", "make topics, settings, users, ACLs, quotas and schemas match a file"),
    },
    "Operate a cluster": {
        "cluster": (
            "odradek.io.cli.operate.cluster",
            "set up, describe and check a cluster, or run one on this machine",
        ),
        "broker": ("odradek.io.cli.operate.broker", "list brokers and connections; show and change settings"),
        "partition": ("odradek.io.cli.operate.partition", "show and change the replicas and leaders of partitions"),
        "format": ("odradek.io.cli.operate.format", "format the data directory of a node in a cluster"),
        "random-uuid": ("odradek.io.cli.operate.random_uuid", "print a new id for a cluster or a directory"),
    },
    "Control access": {
        "user": ("odradek.io.cli.access.user", "create, alter, list and delete SCRAM users"),
        "token": ("odradek.io.cli.access.tokens", "create, list, renew and expire delegation tokens"),
        "acl": ("odradek.io.cli.access.acl", "grant, list and remove the permissions of principals"),
        "quota": ("odradek.io.cli.access.quota", "set, list and remove the quotas of users, clients and addresses"),
    },
    "Copy and recover data": {
        "backup": ("odradek.io.cli.recover.backup", "save topics and group offsets to files"),
        "restore": ("odradek.io.cli.recover.restore", "write a backup into a cluster"),
        "trash": ("odradek.io.cli.recover.trash", "list what was deleted or discarded, and restore a deleted topic"),
        "mirror": (
            "odradek.io.cli.recover.mirror",
            "copy a running cluster with the same offsets, and take over from it",
        ),
        "log": ("odradek.io.cli.recover.log", "dump, verify and repair the files of a node, without a broker"),
    },
    "Run a service beside a cluster": {
        "console": ("odradek.io.cli.services.console", "serve web pages for a cluster"),
        "registry": ("odradek.io.cli.services.registry", "run a schema registry"),
        "lag": (
            "odradek.io.cli.services.lag",
            "monitor the lag of consumer groups, for Prometheus and Burrow's clients",
        ),
    },
    "Set up this installation": {
        "profile": ("odradek.io.cli.installation.profile", "save clusters under names, and choose one"),
        "completion": (
            "odradek.io.cli.installation.completion",
            "print the script with which bash, zsh or fish completes commands",
        ),
        "shims": ("odradek.io.shims.install", "write kafka-topics.sh and Kafka's other tools, without Java"),
        "compile": ("odradek.io.cli.installation.compile", "compile the request path, for a faster broker"),
        "manual": ("odradek.io.cli.installation.manual", "print a page of the manual, or list its pages"),
        "version": (
            "odradek.io.cli.installation.version",
            "show the release of this command, or of each node of a cluster",
        ),
    },
}
"""The module and the summary of each command, under the headings of `odradek --help`."""

COMMANDS = {name: command for commands in COMMANDS_BY_TASK.values() for name, command in commands.items()}
