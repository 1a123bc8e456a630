name: Bug report
description: Ottla fails, or behaves differently from Apache Kafka.
body:
  - type: markdown
    attributes:
      value: >
        If you can, reproduce the problem on an empty broker, with `ottla --dev --temporary`. Remove passwords and private data from everything
        that you paste. Do not report a security vulnerability here; use "Report a vulnerability" on the repository's Security page.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Give the steps that show the problem, what you expected, and what happened instead. Say whether Apache Kafka behaves differently, if you can try it.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: Paste the output of `ottla version`.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: How do you run Ottla?
      description: >
        Name your operating system and processor, and your client library and its version. Say whether Ottla runs in a container.
        Add the command that starts the broker, with any `KAFKA_` variables and the properties file.
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report and hints
      description: >
        While the broker is still running, run `ottla report` and `ottla hints`, and paste their output. With Docker, put `docker exec CONTAINER`
        in front of each command. A broker that runs from a properties file answers them only if the file sets `ottla.http.listener`.
        Leave this empty if the broker does not start or does not answer.
      render: text
  - type: textarea
    id: log
    attributes:
      label: The broker's log
      description: To get the whole log, start the broker with `--verbose`, or redirect its output to a file.
      render: text
