package broker

import (
	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/broker/internal/replica/mirror"
)

// Mirrors coordinates the mirrors of a cluster; see Config.Mirrors. Like a Registry, it lives outside the broker's packages,
// and the broker calls it. The types in this file are not stable.
type Mirrors = node.Mirrors

// MirrorAccess is what a node gives to its Mirrors.
type MirrorAccess = node.MirrorAccess

// MirrorCoordinator is the result of MirrorAccess.Coordinator.
type MirrorCoordinator = node.MirrorCoordinator

// MirrorLogin is the result of Mirrors.Login.
type MirrorLogin = mirror.Login
