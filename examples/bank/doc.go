// Bank moves money between accounts in different partitions, and rejects transfers that are invalid
// or exceed the balance.
//
//	go run ./examples/bank &
//	echo '{"ID":"1","To":"ada","Amount":100}' | kcat -b localhost:9092 -P -t transfers
//	echo '{"ID":"2","From":"ada","To":"bob","Amount":30}' | kcat -b localhost:9092 -P -t transfers
//	kcat -b localhost:9092 -C -t bank-accounts -K =
//
// A transfer passes through the stream legs twice. The payer's lane debits it and, in the same
// transaction, sends it on to the payee's lane. Balances plus credits in flight therefore change
// only by deposits.
//
// Rejected transfers go to the topic rejected, with the reason as the key. Records that cannot be
// decoded go to bank-route-dead. TOPOLOGY_BROKERS selects another broker.
package main
