package broker

import "github.com/moldau-broker/moldau/broker/internal/node"

// Tables is the service that keeps Iceberg tables of topics; see Config.Tables. Like a Registry, it lives outside the
// broker's packages and has the node's own rights. These types are not stable.
type Tables = node.Tables

// TablesAccess is what a node gives to its Tables.
type TablesAccess = node.TablesAccess

// Metadata is the result of TablesAccess.Metadata.
type Metadata = node.Metadata

// ErrReplaced is the error of TablesAccess.CheckGeneration in a cluster that must not change its stores any more.
var ErrReplaced = node.ErrReplaced
