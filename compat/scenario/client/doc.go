// Package client creates franz-go and sarama clients for scenarios; sarama can be configured
// for several Kafka releases. The clients use short timeouts and intervals to keep scenarios
// fast, and their connections can be broken on purpose.
package client
