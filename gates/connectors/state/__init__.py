"""The persistent state of connectors: the queues of outputs, and the keys and set-aside messages of inputs."""
