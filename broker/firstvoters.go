package broker

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// FirstVoters specifies the initial voters of a new cluster that does not use
// controller.quorum.voters (KIP-853). With the zero value, a node learns the voters from its
// settings or from the other controllers.
type FirstVoters struct {
	// Standalone makes this node the only voter, like kafka-storage --standalone.
	Standalone bool
	// List is a comma-separated list of voters in the form ID@HOST:PORT:DIRECTORY-ID, as in
	// kafka-storage --initial-controllers.
	List string
}

// toStorageFormatConfig returns the initial voters and the directory id with which to format a new data
// directory.
func (v FirstVoters) toStorageFormatConfig(s *settings) (storageFormatConfig, error) {
	switch {
	case v == FirstVoters{}:
		return storageFormatConfig{}, nil
	case len(s.quorum.Voters) > 0 || v.Standalone && v.List != "":
		return storageFormatConfig{}, errors.New("name the first voters in one way only: by controller.quorum.voters, as standalone, or as a list")
	case v.Standalone && !s.roles.Controller:
		return storageFormatConfig{}, errors.New("a standalone node must be a controller; add controller to process.roles")
	case v.Standalone:
		self := metadata.VoterNode{
			ID: s.nodeID, DirectoryID: newRandomUUID(), MaxKRaftVersion: 1,
			Endpoints: s.kraftConfig(logstore.MetaProperties{NodeID: s.nodeID}).Endpoints,
		}
		return storageFormatConfig{directory: self.DirectoryID, voters: &metadata.VotersRecord{Voters: []metadata.VoterNode{self}}}, nil
	}
	f := storageFormatConfig{voters: &metadata.VotersRecord{}}
	for _, item := range config.SplitList(v.List) {
		node, ok := parseInitialVoter(item, s.controllerListener())
		if !ok {
			return f, fmt.Errorf("initial controller %q: write ID@HOST:PORT:DIRECTORY-ID; kafka-storage random-uuid prints a directory id", item)
		}
		if slices.ContainsFunc(f.voters.Voters, func(o metadata.VoterNode) bool { return o.ID == node.ID }) {
			return f, fmt.Errorf("two initial controllers have the id %d; give each node an id of its own", node.ID)
		}
		if node.ID == s.nodeID {
			f.directory = node.DirectoryID
		} else if s.isSingleNode() {
			return f, fmt.Errorf("initial controller %d is missing in controller.quorum.bootstrap.servers; add its address there", node.ID)
		}
		f.voters.Voters = append(f.voters.Voters, node)
	}
	return f, nil
}

// parseInitialVoter reads ID@HOST:PORT:DIRECTORY-ID.
func parseInitialVoter(text, listener string) (metadata.VoterNode, bool) {
	colon := strings.LastIndex(text, ":")
	directory, err := base64.RawURLEncoding.DecodeString(text[colon+1:])
	if colon < 0 || err != nil || len(directory) != 16 {
		return metadata.VoterNode{}, false
	}
	at, err := parseVoters(text[:colon])
	if err != nil || len(at) != 1 {
		return metadata.VoterNode{}, false
	}
	return metadata.VoterNode{
		ID: at[0].ID, DirectoryID: [16]byte(directory), MaxKRaftVersion: 1,
		Endpoints: []metadata.VoterEndpoint{{Name: listener, Host: at[0].Host, Port: uint16(at[0].Port)}},
	}, true
}
