# SmallRye Reactive Messaging, the Kafka connector of Quarkus, on Weld: channels, transactions, dead
#   letters (1 min)
broker main
java_steps SmallRye
