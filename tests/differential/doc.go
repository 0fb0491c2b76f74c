// Package differential compares Oncelog's responses with those of Apache Kafka 4.4.
//
// Each file in testdata is a script of requests and Kafka's recorded responses. Oncelog must return
// the same bytes, except for generated names, ids, times and addresses. A default run skips the
// slowest scripts and the coverage check; ONCELOG_EXHAUSTIVE=1 includes them. Only recording needs
// Java.
//
//	go test ./tests/differential                     compare
//	tests/differential/record HOST:PORT [SCRIPT...]  record Kafka's responses
//	go test ./tests/differential -rewrite            update the "differs" blocks
//	go test ./tests/differential -run Random -kafka HOST:PORT -random 100 -seed 1
//	                                                 send random requests to both brokers
//
// # Scripts
//
// A step is a command, optional indented continuation lines, and the recorded response. A blank
// line ends the response:
//
//	Produce v3-13 Acks=-1 Topics=[Topic=%t Partitions=[Partition=0 Records=batch(a k:b)]]
//	----
//	v3-12: Topics=[Topic=%t Partitions=[Partition=0 BaseOffset=0]]
//	v13: Topics=[TopicID=#%t Partitions=[Partition=0 BaseOffset=0]]
//
// Requests and fields have kmsg's names, and omitted fields have kmsg's defaults. A value is a
// word, a "quoted string", null, a struct {fields} or a list of structs [fields; fields]. A step
// with several versions runs once for each, with $v set to the version. Equal responses share a
// line.
//
// A second block, "---- differs NAME", holds Oncelog's response where it differs on purpose.
// docs/differences.md must explain NAME. The step fails if the responses no longer differ.
//
// Special values:
//
//	%name          a name that is unique to this script and run
//	#%topic        the topic's id; #%topic~2 is its id after recreation; #1 is an unknown id
//	$P1 $S1 $U1    the first producer id, fetch session id and UUID that the broker returned
//	$T1 $H1        the id and the HMAC of the first delegation token
//	now now+5000   a time in milliseconds
//	batch(...)     a record batch, see below
//	messages(0 a)  a legacy message set: the magic number, then the values
//	sub(t u)       a consumer's subscription
//	rep(x,100)     x repeated 100 times
//	hex(00ff)      raw bytes
//	a+b            concatenation
//
// A record in a batch is value, key:value or key:value^header:value. Keys and values may be null,
// and x*600 repeats x. Options have the form name=value:
//
//	pid epoch seq txn control codec base leader max last count attrs
//	                  header fields
//	ts, deltas        the records' timestamps and offset deltas
//	n=N               add N small records
//	crc=bad           corrupt the CRC
//	cut=N             keep only N bytes
//	tail=HEX          append bytes
//	patch=OFFSET:HEX  overwrite bytes before computing the CRC; late= does so afterwards
//
// The prefix "a:" runs a command on connection a, whose client id is "a". The prefix "a&" sends it
// without waiting for the response. Modifiers follow the command after " | ":
//
//	until /re/          retry until the response matches; while /re/ is the opposite
//	unordered           ignore the order of rows
//	mask FIELD...       ignore the values of these fields
//	only FIELD /re/     keep only matching rows; without FIELD /re/ drops them
//	timed 100ms         print whether the response took this long
//	for 500ms           set the response timeout
//	repeat 100          pipeline 100 requests and print the last response
//
// Other commands:
//
//	wait a                    read the next response on connection a
//	a: silent 100ms           check that no response arrives
//	a: connect Client=x       connect with another client id
//	a: close                  close the connection
//	raw FIELD=VALUE...        send a frame: Key, Version, Client, Tags, Body, Size or Frame
//	topic NAME N key=value... create a topic with N partitions and wait for its leaders
//	settle TRANSACTIONAL-ID   wait until the transaction's markers are written
//	restart stop|kill         restart the broker
//	warm                      wait until the coordinators are loaded
//
// Scripts run concurrently on a shared broker, unless they request their own with "broker own" or
// "broker key=value...". "let NAME TEXT" defines $NAME. "for NAME in ITEMS ... end" repeats steps.
// Each iteration reuses the same names for generated values.
//
// # Users
//
// Scripts with "broker locked" share a broker that has SASL and an authorizer. Connections log in
// as a super user by default. A right has the form READ:topic:%t, READ:group:%prefix* or
// ALTER:cluster.
//
//	a: login %alice           use connection a as User:%alice
//	allow %alice RIGHT...     add ACLs; deny adds denials, and revoke removes both
//	| as RIGHT...             run as a user with exactly these rights
//	| needs RIGHT...          run without any right, then with each one replaced by similar
//	                          rights, then with exactly these
//	| controller              use the controller listener
//
// # Scenarios
//
// scenarios.txt numbers the required behaviors of transactions, groups and storage, and known bugs
// of other implementations. It maps each to scripts, or to tests if responses cannot show it. A
// script lists its scenarios in a "Scenarios:" comment.
package differential
