package main

import (
	"testing"

	"oncelog/survey/surveytest"
)

func TestVoterCommands(t *testing.T) {
	c := surveytest.StartThree(t)
	runSteps(t, []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}, []step{
		{"cluster add-voter", 2, "expected the id of one node"},
		{"cluster remove-voter two", 2, "not a node id"},
		{"cluster add-voter 7", 1, "has no node 7"},
		{"cluster remove-voter 7", 1, "the voters are 1,2,3"},
		{"cluster add-voter 2", 0, "Node 2 is a voter already."},
		{"cluster remove-voter 2", 0, "Voters: 1,3."},
		{"cluster remove-voter 2 --json", 0, `"changed": false`},
		{"cluster", 0, `run "oncelog cluster add-voter 2"`},
		{"cluster remove-voter 1", 0, "Voters: 3."},
		{"cluster remove-voter 3", 1, "the only voter"},
		{"doctor", anyCode, "warning quorum all The quorum has 1 voter [3] and 2 observers."},
		{"cluster add-voter 1", 0, "Node 1 is now a voter."},
		{"cluster add-voter 2", 0, "Voters: 1,2,3. The metadata survives the loss of 1 voter."},
		{"cluster", 0, "!Warning"},
	})
}

// The dead voter has never reported a directory ID.
func TestRemoveADeadVoterOfAStaticQuorum(t *testing.T) {
	c := surveytest.StartThree(t)
	c.Stop(3)
	runSteps(t, []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}, []step{
		{"cluster remove-voter 3", 0, "Voters: 1,2."},
	})
}

func TestCommandsWithTheFileOfAController(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, map[string]string{"node.properties": `node.id=1
		process.roles=controller
		listeners=CONTROLLER://127.0.0.1:9093
		controller.listener.names=CONTROLLER
		controller.quorum.bootstrap.servers=127.0.0.1:9093
		log.dirs=data`})
	runSteps(t, nil, []step{
		{"cluster node.properties", 1, "only a controller, and serves no clients"},
		{"doctor node.properties", anyCode, "For the cluster, name a broker with -b."},
	})
}

// The lines are those of Kafka 4.4's tool.
func TestFormatNamesTheKindOfEachDirectory(t *testing.T) {
	for flags, kind := range map[string]string{
		"--standalone": "dynamic metadata voter", "--no-initial-controllers": "metadata",
		"-I 1@a:9093:MvDxzVmcRsaTz33bUuRU6A": "dynamic metadata voter",
	} {
		dir := t.TempDir()
		writeFiles(t, map[string]string{dir + "/file": `node.id=1
			process.roles=broker,controller
			listeners=PLAINTEXT://:9092,CONTROLLER://:9093
			controller.listener.names=CONTROLLER
			controller.quorum.bootstrap.servers=a:9093
			log.dirs=` + dir + "/a," + dir + "/b"})
		runSteps(t, nil, []step{{
			"kafka-storage format -t 7Hq2vXkTQ1eYb0sLr3mWdg -c DIR/file " + flags, 0,
			"Formatting " + kind + " directory DIR/a with metadata.version 4.4-IV2. " +
				"Formatting data directory DIR/b with metadata.version 4.4-IV2.",
		}}, "DIR", dir)
	}
}
