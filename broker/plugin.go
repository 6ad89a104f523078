package broker

import "github.com/moldau-broker/moldau/internal/host"

// A Plugin adds a feature that is not part of Apache Kafka's broker, or that needs a large library. A program links only
// the plug-ins that it lists in Config.Plugins:
//
//	broker.Config{Plugins: []broker.Plugin{registry.Plugin(), s3.Plugin()}}
//
// Each package below github.com/moldau-broker/moldau/plugin has a function Plugin: balancer, console, kerberos, mirror,
// registry, s3 and tables. Settings turn their features on, as with the moldau command, which has all of them. A
// feature that is off starts no goroutine and opens no port. If a setting needs a plug-in that is absent, the error
// names the package to import.
//
// A Plugin holds no state, so brokers can share one. Other modules cannot implement the interface.
type Plugin interface{ host.Sealed }
