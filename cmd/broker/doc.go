// Command broker is Oncelog, a Kafka-compatible transactional broker in one process.
//
// The default subcommand, serve, loads the configuration, starts the components in order, waits for
// a signal and stops them in reverse order. Run "oncelog --help" for the other subcommands.
//
// command.go has the table of commands, and most other files implement one. node.go assembles a
// node; the start of each component and the check of the advertised addresses have a goroutine
// until they are done. multicall.go handles the names of Kafka's scripts. target.go chooses the
// broker that a command connects to, with the profiles of profilestore.go and the local brokers of
// locate.go. verbs.go has the variants of a command line, and help.go each command's place in the
// overview.
//
//   - The ready line is an interface: scripts read the addresses from msg=ready, including the
//     ports chosen for port 0.
//   - Without a config file, some defaults differ from Kafka's. Tests that compare the two pass
//     --config /dev/null.
//   - Unused heap is released a few seconds after a burst (heap.go). Wait for that before measuring
//     resident memory.
package main
