// Shop joins orders and payments, reports the orders that are unpaid after ten minutes, and sums
// the sales of each product by the minute.
//
// Both inputs have the order's id as their key:
//
//	oncelog topic create orders
//	oncelog topic create payments
//	go run ./examples/shop &
//	echo '{"key":"1","value":{"Product":"tea","Cents":250}}' | oncelog produce orders --json
//	echo '{"key":"1","value":{"Method":"card"}}' | oncelog produce payments --json
//	oncelog consume sales --follow
//
// A minute's sales come once no payment can be missing from it. Without further input, that takes
// about two minutes. The topic unpaid gets the other orders.
package main
