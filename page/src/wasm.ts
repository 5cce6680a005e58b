/** Calls the engine that `page/wasm` compiles to WebAssembly. */

/** What `page/wasm/src/lib.rs` exports. Texts are in UTF-8, and addresses in the memory. */
interface Exports {
  memory: WebAssembly.Memory;
  /** Reserves the input of the next call, and returns its address. */
  reserve(length: number): number;
  /**
   * Calls the engine. The input consists of the function's name, its argument and the known panics, each
   * ended by a zero byte. Returns the length of the answer.
   */
  call(): number;
  /** The address of the answer, or of the text of a panic. */
  answer(): number;
  /** The length of the text of the last panic. */
  panic(): number;
  /** The number of the call of the algorithm that panicked, or 0. */
  stopped_call(): number;
}

/** A call of the algorithm that panics, as `Stop` in `crates/simulator/play/src/guard.rs`. */
interface Stop {
  call: number;
  reason: string;
}

/** In a run, servers end themselves at most this often. Each time, the evaluation begins again. */
const STOPS_MAX = 20;

/** Compiles the engine, and returns the function that calls it. */
export async function load(code: BufferSource): Promise<(name: string, input: string) => string> {
  const module = await WebAssembly.compile(code);
  let engine = instantiate(module);
  return (name, input) => {
    const stops: Stop[] = [];
    for (;;) {
      write(engine, `${name}\0${input}\0${JSON.stringify(stops)}\0`);
      try {
        return read(engine, engine.call());
      } catch (error) {
        // A panic ends the engine. If the algorithm panicked, because a visitor broke one of its rules,
        // the evaluation is repeated, and the server ends itself at this call.
        const stop = { call: engine.stopped_call(), reason: read(engine, engine.panic()) };
        engine = instantiate(module);
        if (stop.call === 0 || stops.length === STOPS_MAX) throw new Error(stop.reason || String(error));
        stops.push(stop);
      }
    }
  };
}

function instantiate(module: WebAssembly.Module): Exports {
  return new WebAssembly.Instance(module, {}).exports as unknown as Exports;
}

function write(engine: Exports, text: string): void {
  const bytes = new TextEncoder().encode(text);
  const address = engine.reserve(bytes.length);
  new Uint8Array(engine.memory.buffer, address, bytes.length).set(bytes);
}

function read(engine: Exports, length: number): string {
  return new TextDecoder().decode(new Uint8Array(engine.memory.buffer, engine.answer(), length));
}
