// @kafkajs/confluent-schema-registry: registers each schema of standard input, and encodes and decodes its value.

import { readFileSync } from 'node:fs'
import { SchemaRegistry } from '@kafkajs/confluent-schema-registry'

const connect = () => new SchemaRegistry({ host: process.argv[2], retry: { retries: 0 } })
const results = []
for (const { subject, value, ...schema } of JSON.parse(readFileSync(0, 'utf8'))) {
  try {
    const { id } = await connect().register(schema, { subject })
    const data = await connect().encode(id, value)
    const latest = await connect().getLatestSchemaId(subject)
    results.push({ latest: latest === id, value: await connect().decode(data) })
  } catch (error) {
    results.push({ status: error.status ?? String(error) })
  }
}
console.log(JSON.stringify(results))
