package procedures

import "strings"

func playTieredStorage(p *player) {
	prepare, serve, _ := strings.Cut(p.step("moldau serve"), "moldau serve")
	p.wantOutput(p.run(prepare), `(?m)^ok`)
	p.inBackground("moldau serve " + strings.TrimSpace(serve) + " --set log.retention.check.interval.ms=500 --set log.initial.task.delay.ms=0")
	p.run("until grep -qs 'Kafka Server started' log; do sleep 0.1; done")
	p.runStep("kafka-topics")
	p.run("seq 1000 | moldau tool kafka-console-producer --bootstrap-server localhost:9092 --topic history")
	// The test does not wait an hour.
	p.run("moldau tool kafka-configs --bootstrap-server localhost:9092 --alter --topic history --add-config local.retention.ms=1")
	p.awaitOutput(func() (string, error) { return p.try(p.step("latest-tiered")) }, "history:0:999\nhistory:0:1000\n")
	p.wantOutput(p.run("moldau tool kafka-console-consumer --bootstrap-server localhost:9092 --topic history --from-beginning --max-messages 1000"), `(?s)^1\n.*\n1000\n`)
}
