package broker

import "github.com/moldau-broker/moldau/broker/internal/node"

// Registry is the schema registry of a node; see Config.Registry. It lives outside the broker's packages, like a
// Service. Unlike a Service, it has the node's own rights, and the broker calls it. These types are not stable.
type Registry = node.Registry

// NodeAccess is what a node gives to its Registry.
type NodeAccess = node.RegistryAccess

// Access is a question to NodeAccess.Authorize.
type Access = node.Access

// AnyBroker lets NodeAccess.Request choose the broker.
const AnyBroker = node.AnyBroker
