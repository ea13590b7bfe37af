/** Entry point of a thread of the load generator. It calls the methods that `Load` names, and returns their results. */
import { parentPort, workerData } from "node:worker_threads";
import { LoadGenerator, type GeneratorSettings } from "./generator.js";

export interface GeneratorCall {
  readonly id: number;
  readonly method: keyof LoadGenerator;
  readonly argument: number;
}

const generator = new LoadGenerator(workerData as GeneratorSettings);

parentPort!.on("message", ({ id, method, argument }: GeneratorCall) => {
  void Promise.resolve(generator[method](argument)).then((result) => parentPort!.postMessage({ id, result }));
});
