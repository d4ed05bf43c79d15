// Lets a command ask several members at once.

/// Runs `body` for all inputs at the same time, and returns the results in the order of the inputs.
package func inParallel<Input: Sendable, Output: Sendable>(_ inputs: [Input], _ body: @escaping @Sendable (Input) async -> Output) async
    -> [Output]
{
    await withTaskGroup(of: (Int, Output).self) { group in
        for (position, input) in inputs.enumerated() { group.addTask { (position, await body(input)) } }
        var results: [(Int, Output)] = []
        for await result in group { results.append(result) }
        return results.sorted { $0.0 < $1.0 }.map(\.1)
    }
}
