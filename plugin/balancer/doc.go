// Package balancer is the plug-in for moldau.balancer=auto. It fills new brokers, and replaces the replicas
// of brokers that are gone. It does what `moldau cluster balance` and `drain` do, with package operator.
//
// Every broker watches the others, but only one acts: the active controller, or the live broker with the
// lowest id if the active controller is no broker. If two act for a moment, they are just two operators.
// Nothing is stored, so a broker that restarts counts the time of the missing brokers from its start.
//
// # How to write a plug-in
//
// The balancer is the smallest plug-in, so it serves as the model. Package internal/host has the whole contract.
//
//  1. Declare the settings in protocol/config/broker.go. One of them turns the feature on, here moldau.balancer. Add it
//     to CheckPlugins in broker/internal/node/plugins.go, so that a program without the plug-in rejects the setting.
//  2. Create a package below plugin/ that exports one function, [Plugin]. It returns a host.Plugin with the name of the
//     folder and a function NewService.
//  3. NewService gets a host.Node, checks the settings, and returns a host.Service, or nil if the feature is off. It
//     opens no port and starts no goroutine; that is left to the service's Start. host.Loop makes a service of a single
//     goroutine. A service with the method of host.WebPages is also served on the admin listener.
//  4. Do the work as a Kafka client (Host.NodeEndpoint or Host.Request), as the balancer does. A plug-in cannot import
//     broker/internal, and the core must not import a plug-in. Keep state in a topic, with plugin/internal/journal.
//  5. Add the plug-in to the list in cmd/moldau/plugins.go. Test it with brokertest.With(Plugin()).
package balancer
