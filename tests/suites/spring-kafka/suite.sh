# Spring for Apache Kafka: an application with listeners, transactions, retry topics and
#   request-reply (1 min)
broker main
java_steps Spring
