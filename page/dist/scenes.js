/**
 * The types of the scenes. `scenes.json` contains the scenes in their order, and `text/en.json` their
 * texts.
 */
export {};
