// Stores each order in Redis. It has a planted bug: it commits the offset of an order before it stores the order.
const Redis = require('ioredis')
const { Kafka, logLevel } = require('kafkajs')

const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(','), logLevel: logLevel.ERROR })
const consumer = kafka.consumer({ groupId: 'cache', sessionTimeout: 6000, heartbeatInterval: 2000 })
const redis = new Redis('redis://redis', { enableReadyCheck: false })

async function eachMessage({ topic, partition, message }) {
  await consumer.commitOffsets([{ topic, partition, offset: String(Number(message.offset) + 1) }])
  await redis.set(`orders:${JSON.parse(message.value).id}`, message.value)
}

async function main() {
  await consumer.connect()
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  await consumer.run({ autoCommit: false, eachMessage })
}

main()
