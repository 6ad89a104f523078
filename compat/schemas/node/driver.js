// Writes and reads records with Confluent's JavaScript client. clients_test.go describes the tasks.
const readline = require('node:readline')
const sr = require('@confluentinc/schemaregistry')
const pb = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')

const HEADER = '__value_schema_id'
const names = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'Json' }

function orderType (task) {
  const files = pb.fromBinary(FileDescriptorSetSchema, Buffer.from(task.Descriptors, 'base64'))
  return pb.createFileRegistry(files).getMessage(task.Message)
}

async function write (client, task) {
  const conf = task.UseLatest
    ? { useLatestVersion: true, schemaIdSerializer: sr.HeaderSchemaIdSerializer, validate: true }
    : { autoRegisterSchemas: !task.LookUp, normalizeSchemas: task.Normalize, validate: true }
  const serializer = new sr[names[task.Format] + 'Serializer'](client, sr.SerdeType.VALUE, conf)
  let value = task.Value
  if (task.Format === 'PROTOBUF') {
    serializer.registry.add(orderType(task))
    value = pb.fromJson(orderType(task), value)
  }
  const headers = {}
  const bytes = await serializer.serialize(task.Topic, value, headers)
  return { Record: { Value: bytes.toString('base64'), Header: headers[HEADER]?.toString('base64') } }
}

async function read (client, task) {
  const deserializer = new sr[names[task.Format] + 'Deserializer'](client, sr.SerdeType.VALUE, { validate: true })
  const headers = task.Record.Header ? { [HEADER]: Buffer.from(task.Record.Header, 'base64') } : {}
  const value = await deserializer.deserialize(task.Topic, Buffer.from(task.Record.Value, 'base64'), headers)
  if (task.Format !== 'PROTOBUF') return { Value: value }
  // The message was read by the registry's descriptor, so it is printed by that one.
  return { Value: pb.toJson(deserializer.fileRegistry.getMessage(value.$typeName), value, { useProtoFieldName: true }) }
}

async function main () {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const task = JSON.parse(line)
    // A new client has no cache, so it must ask the registry.
    const client = new sr.SchemaRegistryClient({ baseURLs: [task.Registry] })
    const answer = await (task.Record ? read : write)(client, task).catch(e => ({ Error: e.stack }))
    console.log(JSON.stringify(answer))
  }
}

main()
