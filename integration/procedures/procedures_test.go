// Package procedures reads an operator's commands from the docs, and plays them on a cluster under load.
package procedures

import (
	"context"
	"errors"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

var allProcedures = flag.Bool("procedures", false, "TestProcedures also plays the procedures that are long, or need Java or Linux namespaces")

// playKind says what a play needs. Only quick plays run by default.
type playKind int

const (
	quick    playKind = iota
	long              // It would make the default run too long.
	withJava          // It runs Apache's tools.
	isolated          // It uses fixed ports or paths, so it runs in its own Linux namespaces.
)

// plays has the test of each procedure in the docs.
var plays = map[string]struct {
	kind playKind
	play func(*player)
}{
	"README.md": {isolated, playReadme},

	"start: cluster.md":             {isolated, playClusterTutorial},
	"start: compatibility-suite.md": {isolated, playSuiteTutorial},
	"start: compose.md":             {long, playComposeTutorial},
	"start: go-tests.md":            {long, playGoTutorial},

	"cluster.md: Configure the nodes":      {quick, playSetUp},
	"cluster.md: Additional brokers":       {quick, playMoreBrokers},
	"cluster.md: Dedicated controllers":    {quick, playSeparateControllers},
	"cluster.md: Racks":                    {quick, playRacks},
	"cluster.md: Fewer than three brokers": {quick, playTwoBrokers},
	"cluster.md: Check the cluster status": {quick, playWatchIt},

	"maintenance.md: Rolling restart":             {quick, playRestartAll},
	"maintenance.md: Rebalance partition leaders": {quick, playBalanceLeaders},
	"maintenance.md: Enable new features":         {quick, playUpgradeFeatures},
	"maintenance.md: Upgrade or downgrade":        {long, playUpgrade},
	"maintenance.md: Automate a rolling restart":  {long, playGuardedRestart},

	"scaling.md: Grow from one node to three":  {long, playGrowAndShrink},
	"scaling.md: Rebalance automatically":      {long, playBalancer},
	"scaling.md: Drain a broker":               {quick, playFillAndDrainBroker},
	"scaling.md: Reassign partitions manually": {long, playOwnPlan},
	"scaling.md: Cordon or uncordon a broker":  {quick, playCordon},

	"quorum.md: Create a dynamic quorum":            {quick, playDynamicQuorum},
	"quorum.md: Add a controller":                   {long, playAddController},
	"quorum.md: Remove a controller":                {quick, playRemoveController},
	"quorum.md: Convert a static quorum":            {long, playAllowVoterChanges},
	"quorum.md: Let controllers join automatically": {long, playAutoJoin},
	"quorum.md: Change the address of a controller": {quick, playNewControllerAddresses},

	"data-centres.md: Run across three zones": {quick, playThreeZones},

	"disks.md: Use several disks":     {quick, playSeveralDisks},
	"disks.md: Add or replace a disk": {long, playAddAndReplaceDisk},
	"disks.md: Remove a failed disk":  {long, playGiveUpDisk},
	"disks.md: Remove a working disk": {long, playRemoveDisk},
	"disks.md: Merge two directories": {long, playMergeDirectories},
	"disks.md: Scrub and repair":      {quick, playScrub},

	"migrate.md: Migrate in place":          {withJava, playInPlace},
	"migrate.md: Migrate to new nodes":      {withJava, playNewNodes},
	"migrate-tiered.md: Import the records": {withJava, playImport},

	"mirrors.md: Try Moldau beside a cluster": {quick, playMirrorTrial},
	"mirrors.md: Migrate with a mirror":       {withJava, playMoveIn},
	"failover.md: Set up the standby cluster": {long, playSecondSite},

	"operations.md: Enable metrics and the web console": {isolated, playAdminListener},
	"operations.md: Health checks":                      {quick, playRestartWithReadyz},
	"operations.md: Logs":                               {isolated, playLogLevel},
	"operations.md: Add or remove a listener":           {long, playChangeListeners},
	"operations.md: Run as a systemd service":           {isolated, playSystemd},

	"runbook.md: A node is down":                                 {quick, playNodeDown},
	"runbook.md: A node runs but does not work":                  {long, playNodeCannotWork},
	"runbook.md: A node has lost its data":                       {quick, playReplaceDisks},
	"runbook.md: A node is gone for good":                        {long, playReplaceDeadNode},
	"runbook.md: Two of three nodes are gone":                    {long, playMajorityGone},
	"runbook.md: A node runs out of file descriptors":            {quick, playFileDescriptors},
	"runbook.md: A disk is full":                                 {isolated, playDiskFull},
	"runbook.md: A disk has failed":                              {long, playDiskFailed},
	"runbook.md: A file cannot be read":                          {quick, playFileUnreadable},
	"runbook.md: Records are corrupt":                            {long, playRecordsCorrupt},
	"runbook.md: Consumers stop at corrupt records":              {long, playReadersStop},
	"runbook.md: A partition has no leader":                      {quick, playUncleanElection},
	"runbook.md: Records were truncated":                         {quick, playRecordsTruncated},
	"runbook.md: A topic was deleted by mistake":                 {quick, playTopicDeleted},
	"runbook.md: Schemas are lost":                               {quick, playSchemasLost},
	"runbook.md: The metadata log is corrupt":                    {quick, playMetadataCorrupt},
	"runbook.md: The quorum has two leaders":                     {long, playTwoLeaders},
	"runbook.md: Records of a producer are rejected":             {quick, playRecordsRejected},
	"runbook.md: A group rebalances again and again":             {quick, playRepeatedRebalances},
	"runbook.md: A consumer group is behind":                     {quick, playGroupBehind},
	"runbook.md: A consumer group is ahead of its partition":     {quick, playGroupAhead},
	"runbook.md: A transaction stays open":                       {quick, playOpenTransaction},
	"runbook.md: A mirror has stopped":                           {quick, playMirrorStopped},
	"runbook.md: A coordinator does not respond":                 {long, playNoCoordinator},
	"runbook.md: There are too many groups or transactional IDs": {quick, playTooManyGroups},
	"runbook.md: The backup is late":                             {long, playBackupLate},
	"runbook.md: Uploads to the bucket have stopped":             {long, playUploadsStopped},
	"runbook.md: Old records cannot be read":                     {long, playOldRecordsUnreadable},
	"runbook.md: Two clusters use one bucket":                    {long, playSharedBucket},
	"runbook.md: A table waits or has stopped":                   {quick, playTableStopped},
	"runbook.md: A setting does not work":                        {quick, playWrongSetting},
	"runbook.md: Moldau has hit a bug":                           {quick, playBugReport},

	"clients.md: Diagnose a client": {quick, playDiagnoseClient},

	"tables.md: Create a table": {isolated, playTables},

	"tiered-storage.md: Enable tiered storage": {isolated, playTieredStorage},

	"security.md: Secure a single node": {isolated, playSecuredNode},
	"security.md: Manage users":         {isolated, playCommandsWithLogin},
	"kerberos.md":                       {withJava, playKerberos},
	"secure-cluster.md":                 {isolated, playSecureClusterTutorial},
	"security.md: Secure a cluster":     {quick, playSecuredCluster},

	"verify.md: Verify a stopped node":                     {quick, playVerifyStoppedNode},
	"verify.md: Compare the replicas in a running cluster": {quick, playVerifyCluster},

	"security.md: Rotate the inter-node password": {quick, playReplaceNodePassword},
}

// notPlayedHere has the other procedures, and says what tests them instead. These tests do not read
// their commands from the page.
var notPlayedHere = map[string]string{
	"start: install.md":         "nothing: it has no code blocks; packages/check installs from a git URL, and README.md has the same make targets",
	"start: python-node-jvm.md": "packages/check, which does read its commands",

	"scaling.md: Add nodes":                     "the play of Grow from one node to three, which does read its command",
	"scaling.md: Remove nodes":                  "the same",
	"scaling.md: Rebalance partitions":          "the play of Drain a broker, which does read its command",
	"scaling.md: Change the replication factor": "the same",

	"disks.md: Move replicas between disks": "the play of Remove a working disk, which does read its commands",

	"runbook.md: All nodes are gone": "integration/backup, which plays the section of restore.md to which it links",

	"tables.md: Read a table":  "the play of Create a table, which does read its commands",
	"tables.md: Manage tables": "the same",

	"migrate.md: Check the cluster":                 "the play of Migrate in place, which does read its commands",
	"migrate.md: Switch a node with systemd":        "the same, with a script in place of systemd",
	"migrate.md: Roll back to Apache Kafka":         "the same",
	"migrate.md: Switch a node with Docker Compose": "TestMigrateWithCompose in integration/containers, which does read its commands",
	"migrate.md: Switch a node on Kubernetes":       "nothing: it needs Kubernetes",

	"failover.md: Planned failover":   "the play of Set up the standby cluster, which does read its commands",
	"failover.md: Emergency failover": "the same, and the play of Migrate with a mirror",
	"failover.md: Fail back":          "the play of Set up the standby cluster",

	"operations.md: Run with Docker Compose": "TestCompose and TestComposeCluster in integration/containers",
}

// TestProcedures does what the docs tell an operator to do, with the commands and settings that it reads
// from the pages. Clients work meanwhile, and afterwards the cluster must pass CheckLiveness.
func TestProcedures(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	procedures := readProcedures(t)
	for _, name := range slices.Sorted(maps.Keys(plays)) {
		// The name becomes part of log.dirs, in which a comma separates directories.
		t.Run(strings.ReplaceAll(name, ",", ""), func(t *testing.T) {
			kind := plays[name].kind
			if kind != quick && !*allProcedures {
				t.Skip("a procedure that is long, or needs Java or Linux namespaces; run make check WHAT=procedures")
			}
			t.Parallel()
			if kind == isolated && !testbed.EnsureLinuxNamespaces(t, "-binary", integration.BinaryPath(t)) {
				return
			}
			p := newPlayer(t, procedures, name)
			plays[name].play(p)
			for _, step := range p.steps {
				if !p.played[step] {
					t.Errorf("the test does not play this step: %s", step)
				}
			}
		})
	}
}

// player plays one procedure.
type player struct {
	procedure
	*shell
	all map[string]procedure
}

// shell is the terminal of an operator. Players that follow a link to another procedure share it.
type shell struct {
	*cluster.Cluster
	t      *testing.T
	dir    string          // The working directory. Its folder bin is first in PATH.
	played map[string]bool // By step.
	env    []string        // Variables that the operator has set, such as "TOPIC=orders".
}

func newPlayer(t *testing.T, all map[string]procedure, name string) *player {
	p := &player{all: all, shell: &shell{t: t, dir: t.TempDir(), played: map[string]bool{}}}
	p.must(os.Mkdir(filepath.Join(p.dir, "bin"), 0o700))
	p.must(os.Symlink(integration.BinaryPath(t), filepath.Join(p.dir, "bin", "moldau")))
	return p.follow(name)
}

// follow returns a player for another procedure, with the same cluster.
func (p *player) follow(name string) *player {
	other, ok := p.all[name]
	if !ok {
		p.t.Fatalf("the docs have no procedure %q", name)
	}
	return &player{other, p.shell, p.all}
}

// step returns the first step that contains the words, or else the first such output, and notes it as played.
func (p *player) step(words string) string {
	p.t.Helper()
	for _, step := range slices.Concat(p.steps, p.outputs) {
		if strings.Contains(step, words) {
			p.played[step] = true
			return step
		}
	}
	p.t.Fatalf("no step has %q: %q", words, p.steps)
	return ""
}

// columnsOf returns a pattern for the first line of a table that a page shows as the output of a command.
func (p *player) columnsOf(words string) string {
	p.t.Helper()
	header, _, _ := strings.Cut(p.step(words), "\n")
	return strings.Join(strings.Fields(header), " +")
}

// runStep runs the first step that contains the words.
func (p *player) runStep(words string, variables ...string) string {
	p.t.Helper()
	return p.run(p.step(words), variables...)
}

func (s *shell) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// run runs commands in bash, with variables such as "N=1", and returns their output. They must succeed.
func (s *shell) run(commands string, variables ...string) string {
	s.t.Helper()
	out, err := s.try(commands, variables...)
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", commands, err, out)
	}
	return out
}

var apacheTool = regexp.MustCompile(`(kafka-[a-z-]+)\.sh`)

// try is run for commands that may fail. Processes in the background live until the test ends.
func (s *shell) try(commands string, variables ...string) (string, error) {
	s.t.Helper()
	for _, tool := range apacheTool.FindAllStringSubmatch(commands, -1) {
		integration.ApacheToolPath(s.t, tool[1])
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Minute) // The README builds the programs.
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", commands)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(cmd.Environ(), "PATH="+filepath.Join(s.dir, "bin")+":"+filepath.Join(integration.ApacheHome(), "bin")+":"+os.Getenv("PATH"))
	if s.Cluster != nil {
		cmd.Env = append(cmd.Env, "B="+strings.Join(s.Addrs(), ","))
	}
	cmd.Env = slices.Concat(cmd.Env, s.env, variables)
	out, err := os.CreateTemp(s.dir, "output") // With a pipe, Run would wait for the background, too.
	s.must(err)
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	if cmd.Process != nil && syscall.Kill(-cmd.Process.Pid, 0) == nil {
		s.t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	}
	return string(integration.ReadFile(s.t, out.Name())), err
}

// wantOutput fails the test unless the output of a command matches the pattern. It returns the submatches.
func (s *shell) wantOutput(out, pattern string) []string {
	s.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if match == nil {
		s.t.Fatalf("no %q in:\n%s", pattern, out)
	}
	return match
}

// awaitOutput repeats a command until it succeeds and prints the text.
func (s *shell) awaitOutput(command func() (string, error), text string) {
	s.t.Helper()
	cluster.Retry(s.t, "the output "+text, func(context.Context) error {
		if out, err := command(); err != nil || !strings.Contains(out, text) {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

// loadInterval is the pause between two operations of a client.
const loadInterval = 100 * time.Millisecond

// underLoad calls work while the clients of TestHistory run. Then it checks the cluster's liveness and
// all that the clients have seen.
func (s *shell) underLoad(work func()) {
	s.t.Helper()
	s.AwaitFullISR(s.t)
	load := s.NewWorkload(s.t, 1, loadInterval)
	load.RunClientsDuring(func() {
		load.AwaitProgress()
		s.AwaitFullISR(s.t)
		work()
		s.CheckLiveness(s.t, load)
	})
	s.t.Logf("%+v", load.CheckHistory())
	s.CheckNoFatalLogLines(s.t)
}
