java: "" # The path of the program.
jars: "" # The folder with Apache Kafka.
fixedVoters: false
controller:
  updateStrategy: {type: RollingUpdate}
