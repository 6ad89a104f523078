package procedures

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// settingsFile is the text of a properties file, with the host names and ports of the docs.
type settingsFile string

// with returns the file with other values, each given as "key=value". An empty value removes the key.
func (f settingsFile) with(settings ...string) settingsFile {
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		f = settingsFile(regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(key)+`=.*\n`).ReplaceAllString(string(f), ""))
		if value != "" {
			f += settingsFile(s + "\n")
		}
	}
	return f
}

// withBlock is with for the settings in a code block.
func (f settingsFile) withBlock(block string) settingsFile {
	return f.with(regexp.MustCompile(`(?m)^[^#\n].*`).FindAllString(block, -1)...)
}

func (f settingsFile) value(key string) string {
	_, rest, _ := strings.Cut("\n"+string(f), "\n"+key+"=")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// pageFile returns the file that docs/guide/cluster.md gives to each node.
func (p *player) pageFile() settingsFile {
	return settingsFile(p.follow("cluster.md: Configure the nodes").step("node.id=1"))
}

// dynamicFile returns the file for a quorum with bootstrap servers.
func (p *player) dynamicFile() settingsFile {
	return p.pageFile().with("controller.quorum.voters=").withBlock(p.follow("quorum.md: Create a dynamic quorum").step("bootstrap.servers="))
}

func (p *player) brokerFile() settingsFile {
	return p.pageFile().with(p.follow("cluster.md: Additional brokers").step("process.roles="), "listeners=PLAINTEXT://:9092")
}

// controllerFile turns the file of a combined node into that of a controller.
func (p *player) controllerFile(f settingsFile) settingsFile {
	_, advertised, _ := strings.Cut(f.value("advertised.listeners"), ",")
	return f.with(p.follow("cluster.md: Dedicated controllers").step("process.roles="), "listeners=CONTROLLER://:9093", "advertised.listeners="+advertised)
}

// configure makes a stopped cluster with a node for each file.
func (s *shell) configure(files ...settingsFile) {
	s.Cluster = &cluster.Cluster{Configs: map[int]string{}, Outside: map[int]bool{}}
	for i, f := range files {
		// The test only shortens times, and saves partitions.
		n := integration.NewMoldauBroker(s.t, slices.Concat(cluster.HistorySettings, cluster.QuickSettings, []string{
			"--set", fmt.Sprint("broker.session.timeout.ms=", cluster.SessionTimeout.Milliseconds()),
			"--set", fmt.Sprint("broker.heartbeat.interval.ms=", cluster.SessionTimeout.Milliseconds()/5),
			"--set", "offsets.topic.num.partitions=4", "--set", "transaction.state.log.num.partitions=4",
		})...)
		if strings.Contains(f.value("process.roles"), "broker") {
			n.Address = integration.FindFreeAddr(s.t)
		}
		s.Nodes, s.Controllers = append(s.Nodes, n), append(s.Controllers, integration.FindFreeAddr(s.t))
		s.Files = append(s.Files, filepath.Join(s.dir, fmt.Sprint("port", i+1)))
	}
	for i, f := range files {
		s.writeSettings(i, f)
	}
}

// writeSettings writes the file of node i, with its own id, directory and loopback addresses.
func (s *shell) writeSettings(i int, f settingsFile) {
	own := strings.NewReplacer("host-1:", fmt.Sprintf("host-%d:", i+1), "//:", fmt.Sprintf("//host-%d:", i+1))
	f = f.with(fmt.Sprint("node.id=", i+1), "log.dirs="+s.Nodes[i].DataDir,
		"listeners="+own.Replace(f.value("listeners")), "advertised.listeners="+own.Replace(f.value("advertised.listeners")))
	var addresses []string
	for k, n := range s.Nodes {
		addresses = append(addresses, fmt.Sprintf("host-%d:9092", k+1), n.Address, fmt.Sprintf("host-%d:9093", k+1), s.Controllers[k])
	}
	s.Configs[i] = filepath.Join(s.dir, fmt.Sprintf("node-%d.properties", i+1))
	s.must(os.WriteFile(s.Configs[i], []byte(strings.NewReplacer(addresses...).Replace(string(f))), 0o600))
}

// startThree starts three nodes with the same file. The later nodes are only configured; see join.
func (s *shell) startThree(f settingsFile, later ...settingsFile) {
	s.configure(append([]settingsFile{f, f, f}, later...)...)
	for n := range later {
		s.Outside[3+n] = true
	}
	s.Start(s.t)
}

// join starts node i, which is new to the cluster.
func (s *shell) join(i int) {
	s.Outside[i] = false
	s.StartNode(s.t, i)
	s.AwaitFullISR(s.t)
}

// CreateTopic creates a topic, and returns its partitions when they are in sync.
func (s *shell) createTopic(name string, partitions int32, replicas int16) (created []cluster.PartitionState) {
	_, err := s.Admin.CreateTopic(s.t.Context(), partitions, replicas, nil, name)
	s.must(err)
	cluster.Retry(s.t, "the new topic", func(context.Context) error {
		created = slices.DeleteFunc(s.Partitions(s.t), func(p cluster.PartitionState) bool { return p.Topic != name })
		if len(created) != int(partitions) {
			return fmt.Errorf("it has %d partitions", len(created))
		}
		return nil
	})
	return created
}

func playSetUp(p *player) {
	p.startThree(p.pageFile())
	p.underLoad(func() {
		if created := p.createTopic("defaults", 1, -1); len(created[0].Replicas) != 3 {
			p.t.Errorf("with the default replication factor, %v", created[0])
		}
	})
	p.CheckReplicas(p.t)
}

func playMoreBrokers(p *player) {
	p.startThree(p.pageFile(), p.brokerFile())
	p.underLoad(func() {
		p.join(3)
		p.createTopic("everywhere", 2, 4)
	})
}

func playSeparateControllers(p *player) {
	controller, broker := p.controllerFile(p.pageFile()), p.brokerFile()
	p.configure(controller, controller, controller, broker, broker, broker)
	p.Start(p.t)
	p.underLoad(func() {})
}

func playRacks(p *player) {
	setting := p.wantOutput(p.text, "With `(.*?)`")[1]
	a, b := p.pageFile().with(setting+"=a"), p.pageFile().with(setting+"=b")
	p.configure(a, a, b)
	p.Start(p.t)
	p.underLoad(func() {
		for _, created := range p.createTopic("spread", 6, 2) {
			if !slices.Contains(created.Replicas, 3) {
				p.t.Errorf("only one rack is used: %v", created)
			}
		}
	})
}

func playTwoBrokers(p *player) {
	f := p.pageFile()
	p.configure(f, f, p.controllerFile(f))
	p.Start(p.t)
	p.underLoad(func() {})
}

// playDynamicQuorum also replaces disks, because that has more steps with this kind of quorum.
func playDynamicQuorum(p *player) {
	admin, f := integration.FindFreeAddr(p.t), p.dynamicFile()
	p.configure(f.with("moldau.admin.listener="+admin), f, f)
	p.Start(p.t)
	p.set("ADMIN=" + admin)
	p.underLoad(func() {
		p.wantOutput(p.run("moldau tool kafka-features --bootstrap-server $B describe"), `kraft.version.*FinalizedVersionLevel: 1`)
		if *allProcedures {
			p.follow("runbook.md: A node has lost its data").replaceDisksOfVoters()
		}
	})
}

// startSecuredCluster starts the cluster of docs/guide/security.md, with more settings, and returns
// the file of its nodes. A fourth node is only configured.
func (p *player) startSecuredCluster(settings ...string) settingsFile {
	f := p.pageFile().withBlock(strings.ReplaceAll(p.follow("security.md: Secure a cluster").step("SASL_SSL"), "/etc/moldau", p.dir)).with(settings...)
	p.configure(f, f, f, f)
	p.Outside[3] = true
	certificate, key := cluster.NewSelfSignedPEM(p.t, p.Addrs())
	p.must(os.WriteFile(f.value("ssl.keystore.location"), append(key, certificate...), 0o600))
	p.must(os.WriteFile(f.value("ssl.truststore.location"), certificate, 0o600))
	p.Login = cluster.LoginOptions(certificate, "admin", p.wantOutput(f.value("moldau.users"), `admin:([^,]+)`)[1])
	p.Start(p.t)
	return f
}

func playReplaceNodePassword(p *player) {
	f := p.startSecuredCluster()
	oldUser, oldPassword, _ := strings.Cut(strings.Split(f.value("moldau.users"), ",")[0], ":")
	logInAsOldUser := func() (string, error) {
		return p.try("moldau topics list -b $B --ca-file ca.pem --user "+oldUser, "MOLDAU_PASSWORD="+oldPassword)
	}
	p.underLoad(func() {
		_, err := logInAsOldUser()
		p.must(err)
		for _, change := range p.steps {
			f, p.played[change] = f.withBlock(change), true
			for _, i := range p.Members() {
				p.restart(i, func() { p.writeSettings(i, f) })
				p.AwaitReady(p.t, i)
				p.AwaitFullISR(p.t)
			}
		}
		cluster.Retry(p.t, "the deletion of the old user", func(context.Context) error {
			if out, _ := logInAsOldUser(); !strings.Contains(out, "failed: SASL_AUTHENTICATION_FAILED") {
				return fmt.Errorf("its login got: %s", out)
			}
			return nil
		})
	})
}

func playSecuredCluster(p *player) {
	p.startSecuredCluster()
	p.underLoad(func() {
		if out, err := p.try("moldau topics list -b $B --timeout 2s"); err == nil {
			p.t.Errorf("a client without a login got: %s", out)
		}
	})
}
