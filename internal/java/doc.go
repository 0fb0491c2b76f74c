// Package java reproduces the Java behavior that shows in Kafka's output: the text of a float, and
// the order of a hash table.
package java
