// Package bench runs the loads of the command "bench" on a temporary topic.
package bench
