// Orders is a shop and a payment service, whose rows and records stay in step through any crash.
// This program uses package twophase, and orders.py does the same with an outbox.
//
//	psql -f examples/orders/schema.sql
//	go run ./examples/orders place 7 1999    # an order for 1,999 cents
//	go run ./examples/orders pay             # runs until it is interrupted
//
// "place" stores an order, and announces it in the topic orders. "pay" reads that topic, charges
// the account, and announces the result in the topic payments. It may read an order twice after a
// crash, so the row of the payment is what prevents a second charge.
//
// libpq's variables name the database, and ONCELOG_BOOTSTRAP_SERVER another broker.
package main
