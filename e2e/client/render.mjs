// Renders one video with OpenAI's Node SDK. Prints its ID as soon as it is created.
//
//   OPENAI_BASE_URL=http://127.0.0.1:4750/v1 OPENAI_API_KEY=TOKEN node render.mjs REQUEST_JSON OUTPUT
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import OpenAI from 'openai';

const client = new OpenAI();
let video = await client.videos.create(JSON.parse(process.argv[2]));
console.log(video.id);
assert.equal(video.ignored_fields, undefined);
while (video.status === 'queued' || video.status === 'in_progress') {
  await setTimeout(250);
  const { progress } = video;
  video = await client.videos.retrieve(video.id);
  assert.ok(video.progress >= progress, `progress went back from ${progress} to ${video.progress}`);
}
assert.equal(video.status, 'completed', JSON.stringify(video));
const content = await client.videos.downloadContent(video.id);
writeFileSync(process.argv[3], Buffer.from(await content.arrayBuffer()));
