module github.com/moldau-broker/moldau/compat/confluent-kafka-go

go 1.27.0

// Release 2.16.1 no longer has the tests that need a broker in this module.
require github.com/confluentinc/confluent-kafka-go/v2 v2.14.1
