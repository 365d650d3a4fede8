// OpenAI's own client against gangd: what product developers do with videos, and the errors that they catch.
//
//   OPENAI_BASE_URL=http://127.0.0.1:4750/v1 OPENAI_API_KEY=TOKEN OTHER_API_KEY=TOKEN node videos.mjs IMAGE
//
// OTHER_API_KEY is of another tenant, which may ask for one video a minute.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { createReadStream, readFileSync } from 'node:fs';
import OpenAI, { AuthenticationError, BadRequestError, ConflictError, NotFoundError, RateLimitError, UnprocessableEntityError } from 'openai';

const client = new OpenAI({ timeout: 60_000 });
const other = new OpenAI({ apiKey: process.env.OTHER_API_KEY });
const small = { seconds: '2', size: '320x180' };
const step = (text) => console.log(`ok: ${text}`);

// The client has no helper that waits for a video: this is the loop of OpenAI's documentation.
async function finished(video) {
  let progress = 0;
  for (const end = Date.now() + 120_000; video.status === 'queued' || video.status === 'in_progress'; ) {
    assert.ok(Date.now() < end, `${video.id} is ${video.status}`);
    await new Promise((resolve) => setTimeout(resolve, 250));
    video = await client.videos.retrieve(video.id);
    assert.ok(video.progress >= progress, `progress went back from ${progress} to ${video.progress}`);
    progress = video.progress;
  }
  return video;
}

async function download(video, query) {
  const answer = await client.videos.downloadContent(video.id, query);
  return { type: answer.headers.get('content-type'), bytes: Buffer.from(await answer.arrayBuffer()) };
}

const sha256 = (bytes) => createHash('sha256').update(bytes).digest('hex');

const first = await finished(await client.videos.create({ model: 'ddim', prompt: 'a red ball bounces over a blue sea', ...small }));
assert.equal(first.status, 'completed', JSON.stringify(first));
assert.equal(first.progress, 100);
const film = await download(first);
assert.equal(film.type, 'video/mp4');
assert.equal(film.bytes.subarray(4, 8).toString(), 'ftyp');
for (const variant of ['thumbnail', 'spritesheet']) {
  assert.match((await download(first, { variant })).type, /^image\/(png|jpeg)$/, variant);
}
step(`created, followed, downloaded: ${film.bytes.length} bytes`);

const form = await finished(await client.videos.create({ model: 'ddim', prompt: 'a white boat', ...small, input_reference: createReadStream(process.argv[2]) }));
assert.equal(form.status, 'completed', JSON.stringify(form));
assert.notEqual(sha256((await download(form)).bytes), sha256(film.bytes));
step('made from an image');

const remix = await finished(await client.videos.remix(first.id, { prompt: 'a green ball bounces over a blue sea' }));
assert.equal(remix.status, 'completed', JSON.stringify(remix));
assert.equal(remix.remixed_from_video_id, first.id);
step('remixed');

const listed = [];
for await (const video of client.videos.list({ limit: 2 })) listed.push(video.id);
assert.deepEqual(listed, [remix.id, form.id, first.id]);
const oldest = [];
for await (const video of client.videos.list({ limit: 1, order: 'asc' })) oldest.push(video.id);
assert.deepEqual(oldest, [first.id, form.id, remix.id]);
step('listed, page after page');

await assert.rejects(client.videos.create({ prompt: 'a ball', ...small, size: '17x17' }), BadRequestError);
await assert.rejects(client.videos.create({ prompt: 'a ball', model: 'sora-2' }), BadRequestError);
await assert.rejects(new OpenAI({ apiKey: 'wrong' }).videos.list(), AuthenticationError);
await assert.rejects(client.videos.retrieve('video_00000000000000000000000000'), NotFoundError);
await assert.rejects(other.videos.retrieve(first.id), NotFoundError);
step('400, 401, 404 are the errors that they should be');

const largest = Buffer.concat([readFileSync(process.argv[2])], 10 << 20);
const inline = await client.videos.create({ prompt: 'a boat', input_reference: { image_url: `data:image/png;base64,${largest.toString('base64')}` } });
assert.equal(inline.ignored_fields, undefined);
assert.equal(inline.seed_string, String(inline.seed));
await client.videos.delete(inline.id);
await assert.rejects(client.videos.extend({ prompt: 'more', seconds: '4', video: { id: first.id } }), { code: 'not_implemented' });
step('a 10 MiB data URL, and an unimplemented route');

const idempotencyKey = 'once';
const once = await client.videos.create({ prompt: 'a yellow ball', ...small }, { idempotencyKey, headers: { 'Idempotency-Key': idempotencyKey } });
const again = await client.videos.create({ prompt: 'a yellow ball', ...small }, { headers: { 'Idempotency-Key': idempotencyKey } });
assert.equal(again.id, once.id);
await assert.rejects(client.videos.create({ prompt: 'a brown ball', ...small }, { headers: { 'Idempotency-Key': idempotencyKey } }), UnprocessableEntityError);
await assert.rejects(client.videos.remix(once.id, { prompt: 'too early' }), ConflictError);
const cancelled = await client.post(`/videos/${once.id}/cancel`);
assert.equal(cancelled.id, once.id);
const ended = await finished(cancelled);
assert.deepEqual([ended.status, ended.error?.code], ['failed', 'cancelled']);
await assert.rejects(client.post(`/videos/${first.id}/cancel`), ConflictError);
step('asked for once, cancelled, 409');

await other.videos.create({ prompt: 'a ball', ...small });
await assert.rejects(other.videos.create({ prompt: 'a ball too many', ...small }, { maxRetries: 0 }), (err) => {
  assert.ok(err instanceof RateLimitError);
  assert.ok(Number(err.headers.get('retry-after')) > 0);
  return true;
});
step('429');

const gone = await client.videos.delete(first.id);
assert.deepEqual(gone, { id: first.id, object: 'video.deleted', deleted: true });
await assert.rejects(client.videos.retrieve(first.id), NotFoundError);
await assert.rejects(client.videos.downloadContent(first.id), NotFoundError);
step('deleted');
