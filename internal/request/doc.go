// Package request builds the Kafka requests that several of our clients send.
package request
