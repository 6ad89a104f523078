package datadir

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// ParseFirstVoters returns the initial voters and the directory id with which to format a directory. The
// parameters standalone and list are those of kafka-storage: --standalone and --initial-controllers.
func ParseFirstVoters(s *settings.Settings, standalone bool, list string) (Founding, error) {
	switch {
	case !standalone && list == "":
		return Founding{}, nil
	case len(s.Quorum.Voters) > 0 || standalone && list != "":
		return Founding{}, errors.New("name the first voters in one way only: by controller.quorum.voters, as standalone, or as a list")
	case standalone && !s.Roles.Controller:
		return Founding{}, errors.New("a standalone node must be a controller; add controller to process.roles")
	case standalone:
		self := metadata.VoterNode{
			ID: s.NodeID, DirectoryID: NewID(), MaxKRaftVersion: 1,
			Endpoints: s.KRaft(kafkaid.ID{}).Endpoints,
		}
		return Founding{DirectoryID: self.DirectoryID, Voters: &metadata.VotersRecord{Voters: []metadata.VoterNode{self}}}, nil
	}
	f := Founding{Voters: &metadata.VotersRecord{}}
	for _, item := range config.SplitList(list) {
		node, ok := parseInitialVoter(item, s.Quorum.Listener)
		if !ok {
			return f, fmt.Errorf("initial controller %q: write ID@HOST:PORT:DIRECTORY-ID; kafka-storage random-uuid prints a directory id", item)
		}
		if slices.ContainsFunc(f.Voters.Voters, func(o metadata.VoterNode) bool { return o.ID == node.ID }) {
			return f, fmt.Errorf("two initial controllers have the id %d; give each node an id of its own", node.ID)
		}
		if node.ID == s.NodeID {
			f.DirectoryID = node.DirectoryID
		} else if s.IsSingleNode() {
			return f, fmt.Errorf("initial controller %d is missing in controller.quorum.bootstrap.servers; add its address there", node.ID)
		}
		f.Voters.Voters = append(f.Voters.Voters, node)
	}
	return f, nil
}

// parseInitialVoter reads ID@HOST:PORT:DIRECTORY-ID.
func parseInitialVoter(text, listener string) (metadata.VoterNode, bool) {
	colon := strings.LastIndex(text, ":")
	directory, ok := kafkaid.Parse(text[colon+1:])
	if colon < 0 || !ok {
		return metadata.VoterNode{}, false
	}
	at, err := settings.ParseVoters(text[:colon])
	if err != nil || len(at) != 1 {
		return metadata.VoterNode{}, false
	}
	return metadata.VoterNode{
		ID: at[0].ID, DirectoryID: directory, MaxKRaftVersion: 1,
		Endpoints: []metadata.VoterEndpoint{{Name: listener, Host: at[0].Host, Port: uint16(at[0].Port)}},
	}, true
}
