package broker

import (
	"strconv"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// layeredBrokerSettings returns a broker's static settings from its configuration file, together with its
// dynamic settings from the metadata.
func layeredBrokerSettings(static map[string]string, im *controller.Image, nodeID int32) config.LayeredSettings {
	return config.LayeredSettings{
		Broker:         im.Config(controller.KindBroker, strconv.Itoa(int(nodeID))),
		ClusterDefault: im.Config(controller.KindBroker, ""),
		Static:         static,
	}
}
