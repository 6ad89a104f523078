package declared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/nodeusers"
	"github.com/moldau-broker/moldau/protocol/config"
)

// State is what a cluster has of the sections that a file has.
type State struct {
	Topics          map[string]ExistingTopic
	Internal        client.InternalTopics
	Users           map[string]Password
	NodeUsers       []string // As which the nodes log in to each other. Apache Kafka does not tell them.
	ACLs            []client.ACL
	ACLsOff         bool
	Quotas          []client.Quota
	MayAlterCluster bool
}

// ExistingTopic is a topic of the cluster. Only a declared topic has settings here, and only its own. Any topic
// has its link to a mirror, and its protection from deletion.
type ExistingTopic struct {
	Topic

	MayDelete bool
}

// Password says how the password of a user compares with the declared one.
type Password int

// The results of the comparison.
const (
	PasswordUnknown Password = iota
	PasswordSame
	PasswordDiffers
)

// A PasswordTester works as client.TryPassword does.
type PasswordTester func(ctx context.Context, user, password string) (bool, error)

// Observe reads a cluster. It leaves out the sections that f does not have, so that a login needs no right to read them.
// If try is nil, it compares no password.
func Observe(ctx context.Context, cl *client.Client, f *File, try PasswordTester) (*State, error) {
	s := &State{Topics: map[string]ExistingTopic{}, Users: map[string]Password{}}
	cluster, err := client.SendRequest[*kmsg.DescribeClusterResponse](ctx, cl, &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true, EndpointType: 1})
	if err != nil {
		return nil, err
	}
	s.MayAlterCluster = allows(cluster.ClusterAuthorizedOperations, kmsg.ACLOperationAlter)
	if f.Topics != nil {
		if err := s.readTopics(ctx, cl, f.Topics); err != nil {
			return nil, fmt.Errorf("reading the topics: %w", err)
		}
	}
	if f.Users != nil {
		if err := s.readUsers(ctx, cl, f.Users, try); err != nil {
			return nil, fmt.Errorf("reading the users: %w", err)
		}
	}
	if f.ACLs != nil {
		s.ACLs, err = cl.ListACLs(ctx)
		if s.ACLsOff = errors.Is(err, client.ErrACLsOff); err != nil && !s.ACLsOff {
			return nil, fmt.Errorf("reading the ACLs: %w", err)
		}
	}
	if f.Quotas != nil {
		if s.Quotas, err = cl.ListQuotas(ctx); err != nil {
			return nil, fmt.Errorf("reading the quotas: %w", err)
		}
	}
	return s, nil
}

// allows reads Kafka's bit field of authorized operations.
func allows(operations int32, op kmsg.ACLOperation) bool { return operations&(1<<op) != 0 }

func (s *State) readTopics(ctx context.Context, cl *client.Client, declared []Topic) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	metadata, err := client.SendRequest[*kmsg.MetadataResponse](ctx, cl, &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true})
	if err != nil {
		return err
	}
	s.Internal = cl.InternalTopics(ctx)
	// A partition that moves has its old and its new replicas. Without the right to list moves, it seems to have too many.
	moves, err := cl.ListReassignments(ctx)
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return err
	}
	targets := map[client.TopicPartition]int{}
	for _, m := range moves {
		targets[m.TopicPartition()] = len(m.To())
	}
	var describable []client.Resource
	for _, t := range metadata.Topics {
		if allows(t.AuthorizedOperations, kmsg.ACLOperationDescribeConfigs) {
			describable = append(describable, client.TopicResource(*t.Topic))
		}
		found := Topic{Name: *t.Topic, Partitions: len(t.Partitions), Settings: map[string]string{}}
		for i, p := range t.Partitions {
			if n := cmp.Or(targets[client.TopicPartition{Topic: found.Name, Partition: p.Partition}], len(p.Replicas)); i == 0 || n < found.Replicas {
				found.Replicas = n
			}
		}
		s.Topics[found.Name] = ExistingTopic{found, allows(t.AuthorizedOperations, kmsg.ACLOperationDelete)}
	}
	var resources []client.Resource
	for _, t := range declared {
		if _, exists := s.Topics[t.Name]; exists {
			resources = append(resources, client.TopicResource(t.Name))
		}
	}
	if err := s.readOwnSettings(ctx, cl, resources); err != nil {
		return err
	}
	return s.readOwnSettings(ctx, cl, describable, config.Mirror, config.DeletionProtection)
}

// readOwnSettings reads the named settings of topics, or all.
func (s *State) readOwnSettings(ctx context.Context, cl *client.Client, topics []client.Resource, names ...string) error {
	settings, err := cl.ReadSettings(ctx, client.AnyBroker, topics, names...)
	for _, r := range topics {
		for name, setting := range settings[r] {
			if setting.IsOwn {
				s.Topics[r.Name].Settings[name] = setting.Value
			}
		}
	}
	return err
}

func (s *State) readUsers(ctx context.Context, cl *client.Client, declared []User, try PasswordTester) error {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	nodeusers.Ask.Put(&req.UnknownTags, struct{}{})
	resp, err := client.SendRequest[*kmsg.DescribeUserSCRAMCredentialsResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	s.NodeUsers, _ = nodeusers.Answer.Get(&resp.UnknownTags)
	for _, u := range resp.Results {
		s.Users[u.User] = PasswordUnknown
		i := slices.IndexFunc(declared, func(d User) bool { return d.Name == u.User })
		if i < 0 || try == nil {
			continue
		}
		if len(u.CredentialInfos) < 2 { // A declared user can log in with both mechanisms.
			s.Users[u.User] = PasswordDiffers
			continue
		}
		switch same, err := try(ctx, u.User, declared[i].Password); {
		case errors.Is(err, client.ErrNoSCRAM):
		case err != nil:
			return fmt.Errorf("comparing the password of %s: %w", u.User, err)
		case same:
			s.Users[u.User] = PasswordSame
		default:
			s.Users[u.User] = PasswordDiffers
		}
	}
	return client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}
